// Runs the playground's WebAssembly module. Requests and responses are JSON.

// Instantiates the module and returns a function that sends it a request. The source text of this
// function is also run in a worker, so it must not refer to anything else in this file.
const instantiate = async (bytes, progress) => {
  let panicMessage = ''
  const read = (address, length) => new TextDecoder().decode(new Uint8Array(module.memory.buffer, address, length))
  const env = {
    progress,
    panicked: (address, length) => {
      panicMessage = read(address, length)
    },
  }
  const module = (await WebAssembly.instantiate(bytes, { env })).instance.exports
  return request => {
    const text = new TextEncoder().encode(JSON.stringify(request))
    const address = module.buffer(text.length)
    new Uint8Array(module.memory.buffer, address, text.length).set(text)
    try {
      const length = module.respond()
      return JSON.parse(read(module.buffer(length), length))
    } catch (error) {
      return { error: panicMessage || String(error) }
    }
  }
}

// Decodes base64 and decompresses gzip.
const unpack = text => {
  const packed = Uint8Array.from(atob(text), character => character.charCodeAt(0))
  const stream = new Blob([packed]).stream().pipeThrough(new DecompressionStream('gzip'))
  return new Response(stream).arrayBuffer()
}

// Runs a request in a worker, so that the page stays responsive. `done` resolves to the response,
// or to null after `stop` is called.
const sendInWorker = (bytes, request, progress) => {
  const script = `const instantiate = ${instantiate}
    onmessage = async ({ data: [bytes, request] }) => {
      const send = await instantiate(bytes, (states, depth) => postMessage({ states, depth }))
      postMessage({ response: send(request) })
    }`
  const url = URL.createObjectURL(new Blob([script], { type: 'text/javascript' }))
  const worker = new Worker(url)
  let stop
  const done = new Promise(resolve => {
    stop = () => resolve(null)
    worker.onerror = event => resolve({ error: event.message || 'the search failed' })
    worker.onmessage = ({ data }) => (data.response ? resolve(data.response) : progress(data))
  }).finally(() => {
    worker.terminate()
    URL.revokeObjectURL(url)
  })
  worker.postMessage([bytes, request])
  return { done, stop }
}
