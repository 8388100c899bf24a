// The explorer mode: the HTTP server of `check explore` computes the states of any model.
//
// The origin of a run is the index of an initial state, and each step is the index of an action.

document.body.dataset.mode = 'explorer'
$('property-list').open = true

const pathOf = (origin, steps) => [origin, ...steps].join('/')

// Caches the server's response for each path.
const responses = new Map()
const fetchPath = async path => {
  const response = responses.get(path) ?? (await getJson(`/.walk/${path}`))
  if (!response.error) responses.set(path, response)
  return response
}

// The status of the search of the whole model.
let search = await getJson('/.search')

const properties = () =>
  search.properties.map(property => ({ ...property, url: property.path && `#/steps/${property.path}`, complete: search.complete }))

const renderSearch = () => {
  const states = search.states.toLocaleString('en')
  const status = search.ended
    ? `${states} states explored${search.complete ? '' : ' (incomplete)'}`
    : `${states} states so far, depth ${search.depth}`
  $('search-all').hidden = search.started
  $('search-status').textContent = search.started ? status : ''
}

const pollSearch = async () => {
  const response = await getJson('/.search')
  if (response.error) return notify(response.error)
  search = response
  if (!search.ended) setTimeout(pollSearch, 500)
  renderSearch()
  if (!view) return
  view.properties = properties()
  renderProperties()
}

$('search-all').onclick = async () => {
  await getJson('/.search', { method: 'POST' })
  setTimeout(pollSearch, 100)
}

await start({
  keepsHistory: true,
  async load({ origin, steps, position }) {
    const whole = await fetchPath(pathOf(origin, steps))
    if (whole.error) return whole
    const { next, error } = await fetchPath(pathOf(origin, steps.slice(0, position)))
    return { ...whole, next, error, properties: properties() }
  },
  // The path has the form that `check` prints (#/steps/0/3/1). A number after @ is the position.
  url: ({ origin, steps, position }) => `#/steps/${pathOf(origin, steps)}${position < steps.length ? `@${position}` : ''}`,
  openUrl() {
    const [, path = '', position = Infinity] = /^#\/steps\/([\d/]*)(?:@(\d+))?/.exec(location.hash) ?? []
    const [origin = 0, ...steps] = path.split('/').filter(Boolean).map(Number)
    notify()
    return update({ origin, steps, position: Number(position) })
  },
  render() {
    setTitle(view.title)
    $('stateright').href = `/stateright#/steps/${pathOf(run.origin, run.steps)}?offset=${run.steps.length - run.position}`
    renderSearch()
  },
})
if (search.started && !search.ended) pollSearch()
