// Shows a run of a model and lets the user move along it and extend it.
//
// A mode (explorer.js or playground.js) supplies the data by calling `start` with these members:
//   load(run)      resolves to a view of the run, or to { error }
//   url(run)       returns the URL fragment that encodes the run
//   openUrl()      opens the run that the current URL encodes
//   render()       draws the parts of the page that only this mode has
//   caption(step)  (optional) may return a shorter text for a step, which is then always listed
//   interrupt()    (optional) is called before the user moves or takes a step
//   keepsHistory   (optional) whether each move adds an entry to the browser's history
//   keys           (optional) additional keyboard shortcuts
//
// A view has `steps` (the initial state, then each step), `next` (the steps that are enabled at the
// run's position), `diagram` and `properties`. models/engine/src/explore/explorer/step.rs defines the
// formats.

const $ = id => document.getElementById(id)

const make = (tag, { data = {}, ...properties } = {}, ...children) => {
  const element = Object.assign(document.createElement(tag), properties)
  Object.assign(element.dataset, data)
  element.append(...children.filter(Boolean))
  return element
}
const span = (className, text) => make('span', { className }, text)

// Returns a predicate that accepts a text if it contains every word of a search field.
const filterOf = field => {
  const words = $(field).value.toLowerCase().split(/\s+/)
  return text => words.every(word => text.toLowerCase().includes(word))
}

const notify = (message = '') => {
  $('notice').textContent = message
  $('notice').hidden = !message
}

// Sends a request to `check`, and resolves to the response or to { error }. The page is marked as
// busy until it has shown the responses to all requests. In the book, a WebAssembly module responds.
let pendingRequests = 0
const getJson = async (url, options) => {
  pendingRequests++
  document.body.ariaBusy = true
  try {
    return await (await (globalThis.fetchFromModule ?? fetch)(url, options)).json()
  } catch {
    return { error: 'The program check does not respond. Start it again, and this page will continue.' }
  } finally {
    setTimeout(() => (document.body.ariaBusy = --pendingRequests > 0))
  }
}

let mode
// `origin` identifies the initial state. `position` is the number of steps taken so far.
let run = { origin: null, steps: [], position: 0 }
// The last run that loaded successfully, and its view.
let loadedRun = run
let view
// If set, the list of next steps shows only those of this server.
let selectedServer = null

const currentStep = () => view.steps[loadedRun.position]

// Changes fields of the run and shows the result. If that fails, restores the run and returns
// false.
const update = async (changes = {}, addsHistory = false) => {
  const requested = { ...run, ...changes }
  requested.position = Math.max(0, Math.min(requested.position, requested.steps.length))
  run = requested
  const response = await mode.load(requested)
  if (run != requested) return false // A later update has replaced this one.
  if (response.error) {
    run = loadedRun
    notify(response.error)
    return false
  }
  loadedRun = run
  view = response
  const url = mode.url(run)
  if (url != location.hash) history[addsHistory ? 'pushState' : 'replaceState'](null, '', url)
  render()
  return true
}

// Applies a change that the user has requested.
const navigate = changes => {
  mode.interrupt?.()
  return update(changes, mode.keepsHistory)
}
const moveTo = position => navigate({ position })

// Returns the steps up to the current position, followed by `steps`.
const continuedWith = steps => [...run.steps.slice(0, run.position), ...steps]

const take = step => {
  notify()
  return navigate({ steps: continuedWith([step]), position: run.position + 1 })
}

const render = () => {
  const { position, steps } = loadedRun
  const { description, about } = currentStep()
  $('current').replaceChildren(description, make('small', { className: 'faint' }, about))
  $('slider').max = steps.length
  $('slider').value = position
  $('position').textContent = `step ${position} of ${steps.length}`
  $('back').disabled = position == 0
  $('forward').disabled = position == steps.length
  const options = view.steps.map((_, number) => new Option(`step ${number}`, number))
  $('baseline').replaceChildren(new Option('nothing', ''), ...options)
  $('baseline').value = position > 0 ? position - 1 : ''
  renderVerdict()
  renderSteps()
  renderState()
  renderNext()
  renderProperties()
  mode.render()
  renderNotation()
  revealCurrentStep()
}

const searchableText = step =>
  [step.description, ...step.sent, ...step.lines, ...step.violations.flatMap(Object.values)].join('\n')

// Returns a label for each invariant that `step` violates and `before` does not.
const newViolations = (step, before) =>
  step.violations
    .filter(({ id }) => !before?.violations.some(known => known.id == id))
    .map(({ id }) => make('div', { className: 'violated' }, `violates ${id}`))

// Returns the state after `step` as a line-by-line diff against `baseline`, and the sent messages.
const diff = (step, baseline) => [
  ...step.lines.flatMap((line, index) => {
    const old = baseline?.lines[index] ?? line
    if (old != line) return [span('removed', `- ${old}\n`), span('added', `+ ${line}\n`)]
    return baseline && $('only-differences').checked ? [] : [span('', `  ${line}\n`)]
  }),
  ...step.sent.map(message => span('faint', `  sent ${message}\n`)),
]

const renderVerdict = () => {
  const { violations } = currentStep()
  const count = view.properties.filter(property => property.invariant).length
  const holds = count == 1 ? 'The invariant holds' : `All ${count} invariants hold`
  $('verdict').classList.toggle('violated', violations.length > 0)
  $('verdict').replaceChildren(
    make('h2', {}, violations.length ? 'Invariant violated' : holds),
    ...violations.flatMap(({ id, why }) => {
      const { title, prose } = view.properties.find(property => property.id == id) ?? {}
      return [
        make('p', {}, make('b', {}, title ?? id), title && span('faint', ` (${id})`)),
        make('p', {}, prose),
        make('p', { className: 'why' }, why && `In this state, ${why}.`),
      ]
    }),
  )
}

const isHidden = step => step.idle && !$('show-idle').checked
const hiddenNote = count => count > 0 && `${count} without effect hidden`

// Lists the steps, each beside its part of the sequence diagram.
const renderSteps = () => {
  const matches = filterOf('filter-steps')
  const list = $('steps')
  const { lanes, strips } = view.diagram
  let hiddenCount = 0
  const items = view.steps.map((step, number) => {
    const isCurrent = number == loadedRun.position
    if (!matches(searchableText(step))) return null
    const caption = mode.caption?.(step)
    if (isHidden(step) && !isCurrent && caption == null) return void hiddenCount++
    const label = [span('number faint', `${number}.`), caption ?? step.description, step.idle && span('faint', ' (no effect)')]
    const text = make('span', {}, make('span', {}, ...label), ...newViolations(step, view.steps[number - 1]))
    // The server has escaped all text in the strip.
    const strip = make('span', { innerHTML: strips[number] ?? '' })
    const className = number > loadedRun.position ? 'dimmed' : ''
    const button = make('button', { className: 'step', title: step.description, onclick: () => moveTo(number) }, text, strip)
    return make('li', { className, ariaCurrent: isCurrent ? 'step' : null }, button)
  })
  list.replaceChildren(...items.filter(Boolean))
  $('steps-count').textContent = hiddenNote(hiddenCount) || ''
  $('lane-names').replaceChildren(...lanes.map(name => span('', name)))
}

// Scrolls only the list. On a phone, scrolling the page would hide the state above it.
const revealCurrentStep = () => {
  const list = $('steps')
  const current = list.querySelector('[aria-current]')
  if (!current) return
  const bottom = current.offsetTop + current.offsetHeight - list.clientHeight
  list.scrollTop = Math.min(current.offsetTop, Math.max(list.scrollTop, bottom))
}

const renderState = () => {
  const step = currentStep()
  const baseline = view.steps[$('baseline').value]
  const lines = diff(step, baseline)
  if (baseline && !lines.some(line => line.className)) lines.push(span('faint', '  Nothing differs.\n'))
  if (step.witnesses?.length) lines.push(span('faint', `  witnesses ${step.witnesses.join(', ')}\n`))
  $('state').replaceChildren(...lines)
}

// Explains the terms that the current step uses.
const renderNotation = () => {
  const { description, lines, sent } = currentStep()
  const text = [document.title, description, ...lines, ...sent.map(message => `sent ${message}`)].join('\n')
  for (const entry of $('notation').querySelectorAll('[data-pattern]')) entry.hidden = !new RegExp(entry.dataset.pattern, 'm').test(text)
}

const renderNext = () => {
  const matches = filterOf('filter-next')
  const matching = view.next.filter(step => (!selectedServer || step.server == selectedServer) && matches(searchableText(step)))
  const shown = matching.filter(step => !isHidden(step))
  const count = matching.length == view.next.length ? `${shown.length}` : `${shown.length} of ${view.next.length}`
  const notes = [count, selectedServer && `at server ${selectedServer}`, hiddenNote(matching.length - shown.length)]
  $('next-count').textContent = notes.filter(Boolean).join(', ')
  const item = step =>
    make(
      'li',
      { className: step.idle ? 'dimmed' : '' },
      make('button', { onclick: () => take(step.step) }, step.description, ...newViolations(step, currentStep())),
      step.idle
        ? span('effect faint', 'no effect')
        : make('details', { className: 'effect' }, make('summary', { className: 'faint' }, 'effect'), make('pre', {}, ...diff(step, currentStep()))),
    )
  $('next').replaceChildren(...shown.map(item))
}

// Besides its id, a property can have `prose`, the invariant that it `witnesses`, the `url` of a
// state that a search found for it, and whether that search was `complete`.
const renderProperties = () => {
  const matches = filterOf('filter-properties')
  const step = currentStep()
  const item = ({ id, invariant, prose, witnesses, url, complete }) => {
    const violated = step.violations.some(violation => violation.id == id)
    const reached = step.witnesses?.includes(id) ? 'reached here' : 'not reached here'
    const status = invariant ? (violated ? 'is violated here' : 'holds here') : `witness${witnesses ? ` of ${witnesses}` : ''}, ${reached}`
    const result = url
      ? make('a', { href: url }, invariant ? 'counterexample' : 'example')
      : complete && span('faint', invariant ? '(holds in every state)' : '(never reached)')
    return make('li', {}, make('b', { className: violated ? 'violated' : '' }, id), span('faint', ` ${status} `), result, make('div', {}, prose))
  }
  $('properties').replaceChildren(...view.properties.filter(({ id, prose }) => matches(`${id} ${prose ?? ''}`)).map(item))
}

const onKey = event => {
  if (event.key == 'Escape') return event.target.blur() // Leave the field, so that shortcuts work.
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest('input[type=search], select, dialog')) return
  if (event.key == ' ' && event.target.matches('button, summary, input')) return
  const handler = {
    ArrowLeft: () => moveTo(run.position - 1),
    ArrowRight: () => moveTo(run.position + 1),
    Backspace: () => navigate({ steps: run.steps.slice(0, -1) }),
    '/': () => $('filter-next').focus(),
    ...mode.keys,
  }[event.key]
  if (!handler) return
  event.preventDefault()
  handler()
}

const setTitle = title => (document.title = $('title').textContent = title)

// Connects the controls and opens the run in the URL.
const start = async newMode => {
  mode = newMode
  $('slider').oninput = () => moveTo(Number($('slider').value))
  $('back').onclick = () => moveTo(run.position - 1)
  $('forward').onclick = () => moveTo(run.position + 1)
  $('baseline').onchange = $('only-differences').onchange = () => {
    renderState()
    renderNext()
  }
  $('show-idle').onchange = render
  // On a small screen, the explanations would push the steps out of view.
  $('notation').open = matchMedia('(min-width: 64rem)').matches
  $('filter-steps').oninput = renderSteps
  $('filter-next').oninput = renderNext
  $('filter-properties').oninput = renderProperties
  $('filter-next').onkeydown = event => {
    if (event.key == 'Enter') $('next').querySelector('button')?.click()
  }
  new ResizeObserver(revealCurrentStep).observe($('steps'))
  onkeydown = onKey
  onhashchange = mode.openUrl
  await mode.openUrl()
  document.documentElement.dataset.ready = true
}
