"""A proxy that sees each message between the clients and one server."""

import contextlib
import socket
import threading


class Proxy:
    """Forwards messages unchanged. A subclass overrides `filters` to read or replace them."""

    def __init__(self, port):
        self.server = port
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def filters(self):
        """Return the functions that map the requests and the responses of a new connection."""
        return bytes, bytes

    def _accept(self):
        while True:
            client, _ = self.listener.accept()
            try:
                server = socket.create_connection(("127.0.0.1", self.server), 5)
            except OSError:
                client.close()
                continue
            server.settimeout(None)
            on_request, on_response = self.filters()
            for direction in [(client, server, on_request), (server, client, on_response)]:
                threading.Thread(target=_copy, args=direction, daemon=True).start()


def _copy(source, target, replace):
    with contextlib.suppress(OSError), source.makefile("rb") as stream:
        is_handshake = True
        while length := stream.read(4):
            if is_handshake and length.isalpha():
                # This is a four-letter command or its response, which has no length.
                target.sendall(length)
                while data := stream.read1():
                    target.sendall(data)
                break
            message = stream.read(int.from_bytes(length, "big"))
            if not is_handshake:
                message = replace(message)
            is_handshake = False
            target.sendall(len(message).to_bytes(4, "big") + message)
    for end in (source, target):
        with contextlib.suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)
