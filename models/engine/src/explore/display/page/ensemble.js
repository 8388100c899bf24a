// Draws the playground's ensemble: the servers, their links and the messages in flight.

const stage = $('stage')
// The elements on the stage, by server id, link name and message number. They are reused, so that
// their movements are animated.
const cards = new Map()
const linkButtons = new Map()
const messageButtons = new Map()
// The pairs of servers that the current sentence of a lesson marks.
let shownQuorums = []

const linkName = (a, b) => `${Math.min(a, b)}-${Math.max(a, b)}`
const isDisconnected = link => view.disconnected.some(([a, b]) => linkName(a, b) == link)

// Returns the centre of each server's card, in pixels.
const serverPositions = count => {
  const { clientWidth: width, clientHeight: height } = stage
  const cardWidth = Math.min(count > 4 ? 172 : 200, Math.max(104, width * 0.31))
  stage.style.setProperty('--card-width', `${cardWidth}px`)
  const cardHeight = Math.max(...[...cards.values()].map(card => card.offsetHeight))
  const [left, right, top, bottom] = [cardWidth / 2 + 8, width - cardWidth / 2 - 8, cardHeight / 2 + 8, height - cardHeight / 2 - 8]
  const [middle, centre] = [width / 2, height / 2]
  const all = {
    1: [[middle, centre]],
    2: [
      [left, centre],
      [right, centre],
    ],
    3: [
      [middle, top],
      [left, bottom],
      [right, bottom],
    ],
    4: [
      [left, top],
      [right, top],
      [left, bottom],
      [right, bottom],
    ],
    5: [
      [middle, top],
      [right, centre - 24],
      [right - width / 10, bottom],
      [left + width / 10, bottom],
      [left, centre - 24],
    ],
  }
  return (
    all[count] ??
    Array.from({ length: count }, (_, i) => {
      const angle = (i / count - 0.25) * 2 * Math.PI
      return [middle + (right - middle) * Math.cos(angle), centre + (bottom - centre) * Math.sin(angle)]
    })
  )
}

const put = (element, [x, y]) => {
  element.style.left = `${x}px`
  element.style.top = `${y}px`
}

// The labels of the buttons on a server's card, by the letter of their step.
const BUTTON_LABELS = { w: 'Write', u: 'Write', c: 'Crash', r: 'Start', f: 'Elect', s: 'Save' }

// Limits the list of next steps to one server, or removes that limit.
const toggleServer = id => {
  selectedServer = selectedServer == id ? null : id
  render()
  if (!selectedServer) return
  showPanel('choices')
  $('choices').scrollIntoView({ block: 'nearest', behavior: 'smooth' })
}

const drawTransaction = ({ name, zxid, committed, durable, snapshot }) => {
  const className = `${snapshot ? 'snapshot' : committed ? 'committed' : ''} ${durable ? '' : 'unsaved'}`
  const title = [`${name} is transaction ${zxid}`, committed ? 'committed' : 'not known to be committed', durable ? 'on disk' : 'not yet on disk']
  return make('span', { className, title: title.join(', ') }, make('small', {}, `${zxid} `), name)
}

const drawServer = ({ id, role, label, vote, accepted, current, history, changed }) => {
  if (!cards.has(id)) {
    const onclick = event => {
      if (!event.target.closest('button')) toggleServer(id)
    }
    cards.set(id, stage.appendChild(make('article', { className: 'server', onclick })))
  }
  const card = cards.get(id)
  card.dataset.role = role
  card.classList.toggle('changed', changed)
  card.classList.toggle('selected', selectedServer == id)
  const log = history.slice(-3).map(drawTransaction)
  if (history.length > 3) log.unshift('…')
  const buttons = Object.entries(BUTTON_LABELS).map(([kind, text]) => {
    const next = view.next.find(next => (next.from ?? next.server) == id && next.step[0] == kind && !next.idle)
    return next && make('button', { title: next.description, onclick: () => take(next.step), data: { kind } }, text)
  })
  const title = `Show all steps of server ${id}`
  buttons.push(make('button', { title, ariaLabel: title, onclick: () => toggleServer(id), data: { kind: '+' } }, '⋯'))
  const focused = card.contains(document.activeElement) ? document.activeElement.dataset.kind : null
  card.replaceChildren(
    make('h2', {}, `Server ${id}`),
    make('div', { className: 'role' }, label, vote && `: ${vote.count} ${vote.count == 1 ? 'vote' : 'votes'} for ${vote.leader}`),
    make('div', { className: 'epochs faint' }, `epoch: accepted ${accepted}, current ${current}`),
    make('div', { className: 'log' }, ...(log.length ? log : [span('empty', 'empty log')])),
    make('div', { className: 'row' }, ...buttons),
  )
  if (focused) (card.querySelector(`[data-kind="${focused}"]`) ?? card.querySelector('button')).focus()
}

// Returns a function that maps a fraction to a point on the line from the edge of one server's card
// to the edge of another's.
const pathBetween = (from, to, positions) => {
  const [[ax, ay], [bx, by]] = [positions[from - 1], positions[to - 1]]
  const covered = card => Math.min((card.offsetWidth / 2 + 5) / Math.abs(bx - ax), (card.offsetHeight / 2 + 5) / Math.abs(by - ay))
  const [first, last] = [covered(cards.get(from)), 1 - covered(cards.get(to))]
  return fraction => {
    const part = first + (last - first) * fraction
    return [ax + (bx - ax) * part, ay + (by - ay) * part]
  }
}

const line = ([x1, y1], [x2, y2], className) => `<line x1="${x1}" y1="${y1}" x2="${x2}" y2="${y2}" class="${className}"/>`

// The centre and the size of each element that has been placed in the current view.
let occupied = []

// Puts an element as close to a fraction of a path as is possible without covering other elements.
const placeNear = (element, path, preferred) => {
  const [width, height] = [element.offsetWidth + 2, element.offsetHeight + 2]
  const clamp = (value, size, limit) => Math.max(size / 2, Math.min(value, limit - size / 2))
  const overlap = (distance, sizes) => Math.max(0, sizes / 2 - Math.abs(distance))
  const { clientWidth, clientHeight } = stage
  let best
  for (let fraction = 0; fraction <= 1; fraction += 0.05)
    for (let shift = -6; shift <= 6; shift += 0.5) {
      const point = path(fraction)
      const [x, y] = [clamp(point[0], width, clientWidth), clamp(point[1] + shift * height, height, clientHeight)]
      let cost = 30 * Math.abs(fraction - preferred) + 25 * Math.abs(shift)
      for (const other of occupied) cost += 20 * overlap(x - other.x, width + other.width) * overlap(y - other.y, height + other.height)
      if (!best || cost < best.cost) best = { x, y, width, height, cost }
    }
  occupied.push(best)
  put(element, [best.x, best.y])
}

// Draws the links, an arrow for each of `messages` that is in flight, and the lesson's quorums.
const drawLinks = (positions, messages) => {
  const lines = shownQuorums.map(({ label, servers }, index) => {
    const [a, b] = servers.map(id => positions[id - 1])
    const [x, y] = [(a[0] + b[0]) / 2, (a[1] + b[1]) / 2 - 34]
    return `<g class="quorum-${index}">${line(a, b, 'quorum')}<text x="${x + (x - stage.clientWidth / 2) * 0.65}" y="${y}">${label}</text></g>`
  })
  lines.push('<marker id="head" viewBox="0 0 8 8" refX="6" refY="4" markerWidth="6" markerHeight="6" orient="auto"><path d="M0 0L8 4L0 8z"/></marker>')
  for (const { id: a } of view.servers)
    for (const { id: b } of view.servers) {
      if (a >= b) continue
      const name = linkName(a, b)
      const isDown = isDisconnected(name)
      lines.push(line(positions[a - 1], positions[b - 1], isDown ? 'down' : ''))
      if (!linkButtons.has(name)) linkButtons.set(name, stage.appendChild(make('button', { className: 'link' })))
      const button = linkButtons.get(name)
      button.textContent = isDown ? 'reconnect' : view.servers.length > 3 ? '✂' : 'disconnect'
      button.title = button.ariaLabel = `${isDown ? 'Reconnect' : 'Disconnect'} servers ${a} and ${b}`
      button.classList.toggle('down', isDown)
      button.onclick = () => take(`${isDown ? 'm' : 'k'}${name}`)
      button.hidden = isGuided()
      if (!button.hidden) placeNear(button, pathBetween(a, b, positions), 0.5)
    }
  for (const { from, to, status, blocked } of messages) {
    const path = pathBetween(from, to, positions)
    if (status == 'in-flight' && !blocked) lines.push(line(path(0), path(1), 'in-flight'))
  }
  $('links').innerHTML = lines.join('')
  for (const label of $('links').querySelectorAll('text')) {
    const { x, y, width, height } = label.getBBox()
    occupied.push({ x: x + width / 2, y: y + height / 2, width: width + 8, height: height + 4 })
  }
}

const MESSAGE_STATUS = {
  'in-flight': { icon: '➜', suffix: '', hint: '' },
  delivered: { icon: '↻', suffix: ' again', hint: ' It was delivered, and can arrive again.' },
  lost: { icon: '↻', suffix: ', late', hint: ' It was lost, but can still arrive late.' },
}

const drawMessage = (message, positions) => {
  const { number, from, to, name, status } = message
  if (!messageButtons.has(number)) {
    const element = stage.appendChild(make('button', { className: 'message' }))
    messageButtons.set(number, element)
    put(element, positions[from - 1])
    element.getBoundingClientRect() // Force a layout, so that the animation starts at the sender.
  }
  const element = messageButtons.get(number)
  const { icon, suffix, hint } = MESSAGE_STATUS[status]
  const [[ax, ay], [bx, by]] = [positions[from - 1], positions[to - 1]]
  const arrow = make('i', {}, icon)
  if (status == 'in-flight') arrow.style.rotate = `${Math.atan2(by - ay, bx - ax)}rad`
  element.replaceChildren(arrow, span('', name + suffix), status == 'in-flight' ? make('b', { className: 'drop', title: 'Drop this message' }, '×') : '')
  element.classList.toggle('old', status != 'in-flight')
  element.classList.toggle('dimmed', message.idle || message.blocked)
  Object.assign(element.dataset, { status, role: view.servers[from - 1].role })
  const blocked = message.blocked ? ' It cannot arrive now.' : ''
  const reason = message.reason ? ` It would be ${message.reason}.` : ''
  element.title = `Server ${from} to server ${to}: ${message.text}\n${message.about}${hint}${blocked}${reason}`
  element.ariaLabel = `${name}, server ${from} to server ${to}`
  placeNear(element, pathBetween(from, to, positions), 0.4)
  bindMessage(element, message)
}

// A click or a drag to the receiver delivers a message. Its × or a drag to the drop zone loses it.
const bindMessage = (element, message) => {
  const deliver = () => {
    if (!message.blocked) take(`d${message.number}`)
  }
  const lose = () => take(`x${message.number}`)
  // This handles only clicks from the keyboard. The pointer is handled below.
  element.onclick = event => {
    if (event.detail == 0) deliver()
  }
  element.onkeydown = event => {
    if (event.key != 'Delete' && event.key != 'Backspace') return
    event.stopPropagation()
    lose()
  }
  element.onpointerdown = down => {
    if (down.button) return
    if (down.target.matches('.drop')) return lose()
    element.setPointerCapture(down.pointerId)
    const box = stage.getBoundingClientRect()
    const home = [element.style.left, element.style.top]
    const receiver = cards.get(message.to)
    const near = (target, event) => {
      const { left, right, top, bottom } = target.getBoundingClientRect()
      return event.clientX > left - 12 && event.clientX < right + 12 && event.clientY > top - 12 && event.clientY < bottom + 12
    }
    let moved = false
    element.onpointermove = event => {
      moved ||= Math.hypot(event.clientX - down.clientX, event.clientY - down.clientY) > 6
      if (!moved) return
      element.classList.add('dragged')
      stage.classList.add('dragging')
      put(element, [event.clientX - box.left, event.clientY - box.top])
      receiver.classList.toggle('target', !message.blocked && near(receiver, event))
      $('drop-zone').classList.toggle('target', near($('drop-zone'), event))
    }
    element.onpointerup = element.onpointercancel = event => {
      element.onpointermove = element.onpointerup = element.onpointercancel = null
      element.classList.remove('dragged')
      stage.classList.remove('dragging')
      receiver.classList.remove('target')
      $('drop-zone').classList.remove('target')
      if (event.type == 'pointercancel') [element.style.left, element.style.top] = home
      else if (!moved || near(receiver, event)) deliver()
      else if (near($('drop-zone'), event)) lose()
      else [element.style.left, element.style.top] = home
    }
  }
}

const removeUnused = (elements, isUsed) => {
  for (const [key, element] of elements) {
    if (isUsed(key)) continue
    element.remove()
    elements.delete(key)
  }
}

// Draws the current view. The message that the current step delivers moves to its receiver.
const drawEnsemble = () => {
  removeUnused(cards, id => view.servers[id - 1])
  view.servers.forEach(drawServer)
  const positions = serverPositions(view.servers.length)
  positions.forEach((position, index) => put(cards.get(index + 1), position))
  stage.dataset.servers = positions.length
  occupied = positions.map(([x, y], index) => ({ x, y, width: cards.get(index + 1).offsetWidth, height: cards.get(index + 1).offsetHeight }))
  removeUnused(linkButtons, name => name.split('-').every(id => view.servers[id - 1]))
  // Late and duplicated messages would clutter a lesson or a large ensemble. The next steps list them.
  const showsOld = !currentLesson() && positions.length <= 3
  const isRelevant = ({ idle, status }) => !idle && (status == 'in-flight' || showsOld)
  const shown = view.messages.filter(message => isRelevant(message) || $('show-idle').checked)
  drawLinks(positions, shown)
  // The messages that are placed first get the best positions.
  shown.sort((a, b) => (b.status == 'in-flight') - (a.status == 'in-flight'))
  for (const message of shown) drawMessage(message, positions)
  const { step, server } = currentStep()
  for (const [number, element] of messageButtons) {
    if (shown.some(message => message.number == number)) continue
    messageButtons.delete(number)
    element.disabled = true
    element.style.opacity = 0
    if (step == `d${number}`) put(element, positions[server - 1])
    element.classList.toggle('dropped', step == `x${number}`)
    setTimeout(() => element.remove(), 700)
  }
}
