// Draws the playground's ensemble: the servers, their links and the messages in flight.

const stage = $('stage')
// The elements on the stage, by server id, link name and message number. They are reused, so that
// their movements are animated.
const cards = new Map()
const linkButtons = new Map()
const messageButtons = new Map()

const linkName = (a, b) => `${Math.min(a, b)}-${Math.max(a, b)}`
const isDisconnected = link => view.disconnected.some(([a, b]) => linkName(a, b) == link)

// Returns the centre of each server's card, in pixels.
const serverPositions = count => {
  const { clientWidth: width, clientHeight: height } = stage
  const cardWidth = Math.min(190, Math.max(104, width * 0.3))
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
const BUTTON_LABELS = { w: 'Write', c: 'Crash', r: 'Start', f: 'Elect', s: 'Save' }

// Limits the list of next steps to one server, or removes that limit.
const toggleServer = id => {
  selectedServer = selectedServer == id ? null : id
  render()
  if (selectedServer) $('choices').scrollIntoView({ block: 'nearest', behavior: 'smooth' })
}

const drawTransaction = ({ name, zxid, committed, durable }) => {
  const className = `${committed ? 'committed' : ''} ${durable ? '' : 'unsaved'}`
  const title = [`${name} is transaction ${zxid}`, committed ? 'committed' : 'not known to be committed', durable ? 'on disk' : 'not yet on disk']
  return make('span', { className, title: title.join(', ') }, name)
}

const drawServer = ({ id, role, label, history, changed }) => {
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
  const log = history.slice(-4).map(drawTransaction)
  if (history.length > 4) log.unshift('…')
  const buttons = Object.entries(BUTTON_LABELS).map(([kind, text]) => {
    const next = view.next.find(next => next.server == id && next.step[0] == kind && !next.idle)
    return next && make('button', { title: next.description, onclick: () => take(next.step), data: { kind } }, text)
  })
  const title = `Show all steps of server ${id}`
  buttons.push(make('button', { title, ariaLabel: title, onclick: () => toggleServer(id), data: { kind: '+' } }, '⋯'))
  const focused = card.contains(document.activeElement) ? document.activeElement.dataset.kind : null
  card.replaceChildren(
    make('h2', {}, `Server ${id}`),
    make('div', { className: 'role' }, label),
    make('div', { className: 'log' }, ...(log.length ? log : [span('empty', 'empty log')])),
    make('div', { className: 'row' }, ...buttons),
  )
  if (focused) (card.querySelector(`[data-kind="${focused}"]`) ?? card.querySelector('button')).focus()
}

// Draws the links. Returns the point on each link at which its messages are stacked.
const drawLinks = positions => {
  const lines = []
  const anchors = new Map()
  for (const { id: a } of view.servers)
    for (const { id: b } of view.servers) {
      if (a >= b) continue
      const [[ax, ay], [bx, by]] = [positions[a - 1], positions[b - 1]]
      const name = linkName(a, b)
      const isDown = isDisconnected(name)
      // The midpoints of a square's diagonals coincide, so move them apart.
      const fraction = view.servers.length > 3 && a + b == 5 ? (a == 1 ? 0.36 : 0.64) : 0.5
      anchors.set(name, [ax + (bx - ax) * fraction, ay + (by - ay) * fraction])
      lines.push(`<line x1="${ax}" y1="${ay}" x2="${bx}" y2="${by}" class="${isDown ? 'down' : ''}"/>`)
      if (!linkButtons.has(name)) linkButtons.set(name, stage.appendChild(make('button', { className: 'link' })))
      const button = linkButtons.get(name)
      button.textContent = isDown ? 'reconnect' : 'disconnect'
      button.title = button.ariaLabel = `${isDown ? 'Reconnect' : 'Disconnect'} servers ${a} and ${b}`
      button.classList.toggle('down', isDown)
      button.onclick = () => take(`${isDown ? 'm' : 'k'}${name}`)
    }
  $('links').innerHTML = lines.join('')
  return anchors
}

const MESSAGE_STATUS = {
  'in-flight': { icon: '➜', suffix: '', hint: '' },
  delivered: { icon: '↻', suffix: ' again', hint: ' It was delivered, and can arrive again.' },
  lost: { icon: '↻', suffix: ', late', hint: ' It was lost, but can still arrive late.' },
}

const drawMessage = (message, position, positions) => {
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
  element.replaceChildren(arrow, span('', name + suffix))
  element.classList.toggle('old', status != 'in-flight')
  element.classList.toggle('dimmed', message.idle || message.blocked)
  Object.assign(element.dataset, { status, role: view.servers[from - 1].role })
  const blocked = message.blocked ? ' It cannot arrive now.' : ''
  const reason = message.reason ? ` It would be ${message.reason}.` : ''
  element.title = `Server ${from} to server ${to}: ${message.text}\n${message.about}${hint}${blocked}${reason}`
  element.ariaLabel = `${name}, server ${from} to server ${to}`
  put(element, position)
  bindMessage(element, message)
}

// A click or a drag to the receiver delivers a message. A drag to the drop zone loses it.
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
  const anchors = drawLinks(positions)
  removeUnused(linkButtons, name => anchors.has(name))
  const shown = view.messages.filter(message => !message.idle || $('show-idle').checked)
  for (const [name, [x, y]] of anchors) {
    const stack = shown.filter(({ from, to }) => linkName(from, to) == name)
    const spacing = Math.min(29, (stage.clientHeight - 40) / (stack.length + 1))
    const height = stack.length * spacing
    const top = Math.max(18, Math.min(y - height / 2, stage.clientHeight - 18 - height))
    put(linkButtons.get(name), [x, top])
    stack.forEach((message, index) => drawMessage(message, [x, top + (index + 1) * spacing], positions))
  }
  const { step, server } = currentStep()
  for (const [number, element] of messageButtons) {
    if (shown.some(message => message.number == number)) continue
    messageButtons.delete(number)
    element.disabled = true
    element.style.opacity = 0
    if (step == `d${number}`) put(element, positions[server - 1])
    setTimeout(() => element.remove(), 350)
  }
}
