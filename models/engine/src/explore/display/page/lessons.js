// Guides the reader through a lesson, and shows the source code of handlers.
//
// A lesson is a run with one sentence for each group of steps. The reader can leave it at any point
// by taking another step. models/zab/src/playground/lessons.toml has the texts.

// The `steps` of each opened lesson, and the position at which each of its sentences `ends`.
const scripts = new Map()

const lessons = () => scenarios.filter(scenario => scenario.lesson).map(scenario => scenario.lesson)
const currentLesson = () => scenarioOf(loadedRun.origin)?.lesson
const isGuided = () => document.body.dataset.lesson == 'guided'

// Fetches the script of a scenario that is a lesson. Resolves to an error message if that fails.
const loadScript = async name => {
  if (!scenarioOf(name).lesson || scripts.has(name)) return
  const { steps, ends, error } = await send({ type: 'lesson', scenario: name })
  // The introduction is sentence 0.
  if (!error) scripts.set(name, { steps: parseSteps(steps), ends: [0, ...ends] })
  return error
}

// Returns the number of the sentence that the run has reached, and whether the run is `onScript`.
// If it is not, the sentence is the last one that it has completed.
const lessonProgress = () => {
  const { steps, ends } = scripts.get(loadedRun.origin)
  const { position } = loadedRun
  const departure = loadedRun.steps.slice(0, position).findIndex((step, index) => step != steps[index])
  const onScript = departure < 0
  const sentence = onScript ? ends.findIndex(end => end >= position) : ends.findLastIndex(end => end <= departure)
  const isFinished = currentLesson().challenge ? currentStep().violations.length > 0 : onScript && position == steps.length
  return { sentence, onScript, isFinished, isPartial: position < ends[sentence] }
}

const stepsThrough = sentence => {
  const { steps, ends } = scripts.get(loadedRun.origin)
  return steps.slice(0, ends[sentence])
}

const jumpToSentence = sentence => {
  notify()
  return navigate({ steps: stepsThrough(sentence), position: Infinity })
}

const previousSentence = () => jumpToSentence(Math.max(0, lessonProgress().sentence - 1))

// Plays the next sentence. If a sentence is still playing, skips to its end instead.
const nextSentence = () => {
  const { sentence, onScript, isFinished, isPartial } = lessonProgress()
  if (isFinished) location.hash = lessons()[lessons().indexOf(currentLesson()) + 1]?.name ?? 'zab'
  else if (!onScript || isPartial) jumpToSentence(sentence)
  else if (animation) jumpToSentence(sentence + 1)
  else play(stepsThrough(sentence + 1))
}

// Converts text in which backticks enclose code, and asterisks enclose an emphasis.
const prose = text =>
  text.split(/(`[^`]+`|\*[^*]+\*)/).map((part, index) => (index % 2 ? make(part[0] == '`' ? 'code' : 'b', {}, part.slice(1, -1)) : part))

const showSource = async handler => {
  const { file, text, lines, error } = await send({ type: 'source', handler })
  if (error) return notify(error)
  const rows = text.split('\n').map((line, index) => {
    const kind = /^\s*\/\//.test(line) ? 'comment' : /^\s*mutant!/.test(line) ? 'faint' : ''
    return span(`${kind} ${index >= lines.start && index < lines.end ? 'selected' : ''}`, `${line}\n`)
  })
  $('source-title').textContent = `${handler} in src/${file}`
  $('source-text').replaceChildren(...rows)
  $('source').showModal()
  $('source-text').scrollTop = rows[lines.start].offsetTop - 24
}

const handlerLink = handler =>
  make('button', { className: 'handler', title: 'Show the source code', onclick: () => showSource(handler) }, 'Code: ', make('code', {}, handler))

// Returns a short text for a step of a lesson. The arrows of the diagram describe the messages.
const lessonCaption = ({ step = '', description }) => ({ d: '', x: 'a message is lost' })[step[0]] ?? description.split(';')[0]

const listLessons = () => {
  const link = ({ name, label, title }, index) => make('a', { href: `#${name}`, title }, make('b', {}, `${index + 1}`), ` ${label}`)
  $('lessons').prepend(...lessons().map(link))
}

const renderLesson = () => {
  const lesson = currentLesson()
  for (const link of $('lessons').children) link.ariaCurrent = link.hash == `#${lesson?.name ?? 'zab'}` ? 'page' : null
  $('lesson').hidden = !lesson
  shownQuorums = []
  if (!lesson) return delete document.body.dataset.lesson
  const { sentence, onScript, isFinished } = lessonProgress()
  const { title, introduction, steps, challenge, question, answer } = lesson
  const number = lessons().indexOf(lesson) + 1
  document.body.dataset.lesson = onScript && !challenge ? 'guided' : 'manual'

  // In a challenge, a sentence must not describe steps that the reader has yet to take.
  const isExplained = onScript && (!challenge || scripts.get(lesson.name).ends.includes(loadedRun.steps.length))
  const step = isFinished ? steps.at(-1) : isExplained ? steps[sentence - 1] : null
  shownQuorums = step?.quorums ?? []
  const detour = 'You have taken a step of your own. Experiment as you like, and press Run to let the servers continue.'
  const text = step?.text ?? (onScript || challenge ? introduction : detour)
  // A screen reader announces each change, so keep the sentence while its steps play.
  if ($('lesson-text').dataset.text != text) $('lesson-text').replaceChildren(...prose(text))
  $('lesson-text').dataset.text = text
  $('lesson-title').textContent = `Lesson ${number}: ${title}`
  $('lesson-handler').replaceChildren(step ? handlerLink(step.handler) : '')
  const dot = (_, index) => {
    const title = `Part ${index + 1} of ${steps.length}`
    const className = index < sentence || isFinished ? 'done' : ''
    return make('button', { className, title, ariaLabel: title, onclick: () => jumpToSentence(index + 1) })
  }
  $('lesson-progress').replaceChildren(...steps.map(dot))

  let next = challenge ? 'Show me' : sentence ? 'Next' : 'Begin'
  if (!onScript) next = 'Return to the lesson'
  if (isFinished) next = number < lessons().length ? 'Next lesson' : 'Playground'
  $('lesson-next').textContent = next
  $('lesson-next').classList.toggle('primary', !challenge || isFinished)
  $('lesson-back').disabled = loadedRun.position == 0

  $('lesson-hints').hidden = !challenge || isFinished
  $('lesson-hints').lastElementChild.replaceChildren(...steps.map(({ hint }) => make('li', {}, hint)))
  $('lesson-question').hidden = !isFinished
  $('lesson-question').open &&= isFinished
  $('lesson-question').firstElementChild.replaceChildren(...prose(question))
  $('lesson-question').lastElementChild.replaceChildren(...prose(answer))
}

$('lesson-next').onclick = nextSentence
$('lesson-back').onclick = previousSentence
