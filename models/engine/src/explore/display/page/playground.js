// The playground mode: `check explore` or a WebAssembly module computes the states of a Zab ensemble.
//
// The origin of a run is the name of a scenario. models/zab/src/playground/step.rs defines the steps.

document.body.dataset.mode = 'playground'

const send = request =>
  getJson('/.playground', { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(request) })
const scenarios = await send({ type: 'scenarios' })

// Identifies the animation that is playing, if there is one.
let animation = null
let isSearching = false

const scenarioOf = name => scenarios.find(scenario => scenario.name == name)
const isBug = name => Boolean(scenarioOf(name).invariant)
const bugName = name => name.replace(/^zk(\d+)$/, 'ZOOKEEPER-$1').replace(/^paper(\d+)$/, 'Paper, flaw $1')
const parseSteps = (text = '') => text.split('.').filter(Boolean)
const writeStep = () => view.next.find(next => next.step[0] == 'w')

// Returns a request to continue the run from its current position.
const request = (type, fields) => ({ type, scenario: run.origin, steps: run.steps.slice(0, run.position).join('.'), ...fields })

// Returns the steps up to the current position, followed by those with which the server continues
// the run. Returns null if that fails, or if the user has moved in the meantime.
const continuation = async (type, fields) => {
  const from = run
  const { steps, error } = await send(request(type, fields))
  if (run != from) return null
  notify(error)
  return error ? null : continuedWith(parseSteps(steps))
}

const renderPlayButton = () => {
  $('play').textContent = animation ? 'Pause' : run.position < run.steps.length ? 'Play the steps' : 'Run'
}

const pause = () => {
  animation = null
  renderPlayButton()
}

// Replaces the steps of the run, and animates those after the current position.
const play = async (steps = run.steps) => {
  if (!steps) return
  const own = (animation = Symbol())
  renderPlayButton()
  const left = steps.length - run.position
  const delayMs = matchMedia('(prefers-reduced-motion: reduce)').matches ? 900 : left > 60 ? 120 : left > 25 ? 260 : left > 6 ? 480 : 800
  while (animation == own) {
    const delay = new Promise(resolve => setTimeout(resolve, delayMs))
    if (!(await update({ steps, position: run.position + 1 })) || run.position == steps.length) break
    await delay
  }
  if (animation == own) pause()
}

const togglePlay = async () => {
  if (animation) return pause()
  if (run.position < run.steps.length) return play()
  const steps = await continuation('fault_free')
  if (steps?.length == run.position) notify('The ensemble is idle. Send a write or inject a fault.')
  else play(steps)
}

const randomWalk = async () => {
  pause()
  play(await continuation('random', { seed: Math.floor(Math.random() * 2 ** 48), count: 30 }))
}

const findViolation = async () => {
  if (isSearching) return send({ type: 'stop' })
  pause()
  if (currentStep().violations.length) return notify('An invariant is already violated.')
  const from = run
  const startMs = performance.now()
  const statistics = states => {
    const rate = Math.round((1000 * states) / Math.max(1, performance.now() - startMs))
    return `${states.toLocaleString('en')} states, ${rate.toLocaleString('en')} per second`
  }
  notify('Searching …')
  $('find-violation').textContent = 'Stop the search'
  isSearching = true
  const poll = setInterval(async () => {
    const { states, depth } = await send({ type: 'progress' })
    if (isSearching && states) notify(`Searching ${depth - 1} steps ahead (${statistics(states)}) …`)
  }, 300)
  const result = await send(request('search'))
  clearInterval(poll)
  isSearching = false
  $('find-violation').textContent = 'Find a violation'
  if (result.error) return notify(result.error)
  const searched = statistics(result.states)
  if (result.steps) {
    const steps = parseSteps(result.steps)
    // The user may have moved during the search.
    await navigate(from)
    notify(`The shortest path to a violation has ${steps.length} steps (${searched}).`)
    return play(continuedWith(steps))
  }
  const bounds = isBug(from.origin) ? 'the faults that this bug needs' : 'one more write, timeout and crash'
  notify(
    result.complete
      ? `No violation is reachable with ${bounds}. The search is complete (${searched}).`
      : `The search is incomplete. It found no violation up to ${result.depth - 1} steps ahead (${searched}).`,
  )
}

// Skips to the state in which the ensemble becomes idle if no fault occurs.
const settle = async () => {
  const steps = await continuation('fault_free')
  if (steps) await update({ steps, position: Infinity })
}

// Applies a write or a fault to the leader, and plays what follows.
const runDemo = async name => {
  await moveTo(Infinity)
  if (!writeStep()) await settle()
  const leader = writeStep()?.server
  if (!leader) return notify('There is no leader. Start servers or restore links.')
  const links = view.servers.filter(({ id }) => id != leader).map(({ id }) => linkName(leader, id))
  const isolate = links.filter(link => !isDisconnected(link)).map(link => `k${link}`)
  for (const step of { write: [`w${leader}`], crash: [`c${leader}`], isolate }[name]) await take(step)
  togglePlay()
}

const renderScenario = () => {
  const { name, title, happened, decision, address, lesson } = scenarioOf(loadedRun.origin)
  const introduction =
    'These servers run the production code, and *you control the network*. Click a message to deliver it, or its × to drop it. ' +
    (name == 'slow-disks' ? 'A crash loses the saves that you have not completed.' : 'If you violate an invariant, you have found a bug.')
  const parts = isBug(name)
    ? [
        make('h2', {}, `${bugName(name)}: ${title}`),
        make('p', {}, make('b', {}, 'The original bug: '), ...prose(happened), ' ', address && make('a', { href: address, rel: 'noopener' }, 'Bug report')),
        make('p', {}, make('b', {}, 'The mistake that these servers make: '), ...prose(decision)),
      ]
    : [make('p', {}, ...prose(introduction))]
  $('setup').hidden = Boolean(lesson)
  $('setup').classList.toggle('bug', isBug(name))
  $('scenario').replaceChildren(...parts)
  $('ensemble').value = name
}

// Shows one of the panels that share the space below the tabs.
const showPanel = id => {
  for (const tab of $('tabs').children) {
    tab.ariaPressed = tab.dataset.panel == id
    $(tab.dataset.panel).hidden = tab.dataset.panel != id
  }
}

// Opens a scenario. By default, a bug has the steps of its counterexample, and the unmodified
// protocol has the steps that elect a leader.
const openScenario = async (name, steps, position = Infinity) => {
  if (!scenarioOf(name)) {
    await openScenario('zab')
    return notify(`There is no scenario named ${name}.`)
  }
  pause()
  const error = await loadScript(name)
  notify(error)
  if (error) return
  selectedServer = null
  const isOpen = await navigate({ origin: name, steps: parseSteps(steps ?? scenarioOf(name).counterexample), position })
  // A URL from another version can contain steps that are no longer enabled.
  if (!isOpen && !(await update({ origin: name, steps: [] }))) return
  renderScenario()
  if (steps !== undefined || isBug(name) || scenarioOf(name).lesson) return
  await settle()
  const leader = writeStep()?.server
  if (leader) notify(`Server ${leader} has been elected. Step back to see the election.`)
}

const listScenarios = () => {
  const matches = filterOf('filter-scenarios')
  const shown = scenarios.filter(({ name, system, title, happened }) => isBug(name) && matches([bugName(name), system, title, happened].join(' ')))
  const button = ({ name, title }) => {
    const onclick = async () => {
      $('scenarios').close()
      await openScenario(name, undefined, 0)
      // On a small screen, the description of the bug pushes the ensemble out of view.
      stage.scrollIntoView({ block: 'nearest', behavior: 'smooth' })
      play()
    }
    return make('button', { onclick }, make('b', {}, `${bugName(name)}: `), title)
  }
  const systems = [...new Set(shown.map(({ system }) => system))]
  $('scenario-list').replaceChildren(
    ...systems.flatMap(system => [
      make('h2', {}, system),
      ...shown.filter(scenario => scenario.system == system).map(button),
    ]),
  )
}

$('open').onclick = () => {
  listScenarios()
  $('scenarios').showModal()
}
$('ensemble').append(...scenarios.filter(({ name, lesson }) => !lesson && !isBug(name)).map(({ name, title }) => new Option(title, name)))
$('ensemble').onchange = () => openScenario($('ensemble').value)
for (const tab of $('tabs').children) {
  const panel = $(tab.dataset.panel)
  panel.classList.add('panel', 'card')
  $('tabs').parentElement.append(panel)
  tab.onclick = () => showPanel(panel.id)
}
$('property-list').open = true
showPanel('history')
listLessons()
$('filter-scenarios').oninput = listScenarios
$('demos').onclick = ({ target }) => {
  if (target.dataset.demo) runDemo(target.dataset.demo)
}
$('play').onclick = togglePlay
$('random').onclick = randomWalk
$('find-violation').onclick = findViolation
$('restart').onclick = () => openScenario(run.origin, undefined, 0)
$('badge').onclick = () => {
  showPanel('property-list')
  $('tabs').scrollIntoView({ block: 'nearest', behavior: 'smooth' })
}
$('share').onclick = async () => {
  try {
    await navigator.clipboard.writeText(location.href)
    notify('Copied a link to these steps.')
  } catch {
    notify('Copy the URL of this page. It contains all steps.')
  }
}
new ResizeObserver(() => {
  if (!view) return
  stage.classList.add('no-animation')
  drawEnsemble()
  stage.getBoundingClientRect() // Apply the new positions before animations resume.
  stage.classList.remove('no-animation')
}).observe(stage)

setTitle('Learn Zab')
await start({
  load: ({ origin, steps, position }) => send({ type: 'view', scenario: origin, steps: steps.join('.'), position }),
  url: ({ origin, steps, position }) => `#${origin}/${steps.join('.')}${position < steps.length ? `/${position}` : ''}`,
  openUrl() {
    const [name, steps, position] = decodeURIComponent(location.hash.slice(1)).split('/')
    return openScenario(name || lessons()[0].name, steps, position === undefined ? Infinity : parseInt(position) || 0)
  },
  render() {
    renderLesson()
    $('step-handler').replaceChildren(currentStep().handler ? handlerLink(currentStep().handler) : '')
    $('committed').textContent = `Committed: ${view.committed.length > 4 ? '… ' : ''}${view.committed.slice(-4).join(' ') || 'nothing'}`
    renderPlayButton()
    const violated = currentStep().violations.length > 0
    $('badge').hidden = false
    $('badge').textContent = violated ? '✗ Violation' : '✓ No violation'
    $('badge').classList.toggle('violated', violated)
    drawEnsemble()
  },
  caption: step => (currentLesson() ? lessonCaption(step) : null),
  interrupt: pause,
  keys: {
    ' ': () => (isGuided() ? nextSentence() : togglePlay()),
    ArrowRight: () => (isGuided() ? nextSentence() : moveTo(run.position + 1)),
    ArrowLeft: () => (isGuided() ? previousSentence() : moveTo(run.position - 1)),
    '/': () => {
      showPanel('choices')
      $('filter-next').focus()
    },
    r: randomWalk,
    f: findViolation,
    w: () => (writeStep() ? take(writeStep().step) : notify('There is no leader yet.')),
  },
})
