"""A stand-in for NVIDIA's device plugin. It offers GPUs that do not exist to a real kubelet, and needs the package grpcio.

    device_plugin.py DIRECTORY COUNT

DIRECTORY is the kubelet's `device-plugins`. Each line of standard input is the number of GPUs that are healthy from then on. The plugin
ends with its input.
"""

import os
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc  # type: ignore[import-not-found, import-untyped, unused-ignore]

SOCKET = "stand-in.sock"


def encode(*fields: str | bytes) -> bytes:
    """A protobuf message with these short strings or messages as its fields 1, 2 and so on."""
    values = [it.encode() if isinstance(it, str) else it for it in fields]
    return b"".join(bytes([8 * number + 2, len(it)]) + it for number, it in enumerate(values, 1))


def repeated(message: bytes) -> list[bytes]:
    """The values of a message that has only one repeated field, with values of less than 128 bytes."""
    if not message:
        return []
    end = 2 + message[1]
    return [message[2:end], *repeated(message[end:])]


class Devices:
    """The service `v1beta1.DevicePlugin`."""

    def __init__(self, count: int) -> None:
        self.count = self.healthy = count

    def list_and_watch(self, _request: bytes, call: Any) -> Iterator[bytes]:
        reported = None
        while call.is_active():
            if reported != self.healthy:
                reported = self.healthy
                yield b"".join(encode(encode(f"gpu{it}", "Healthy" if it < reported else "Unhealthy")) for it in range(self.count))
            time.sleep(0.05)

    def allocate(self, request: bytes, _call: Any) -> bytes:
        variables = [encode("NVIDIA_VISIBLE_DEVICES", b",".join(repeated(container))) for container in repeated(request)]
        return b"".join(encode(encode(it)) for it in variables)

    def serve(self) -> Any:
        methods = {
            "GetDevicePluginOptions": grpc.unary_unary_rpc_method_handler(lambda _request, _call: b""),
            "ListAndWatch": grpc.unary_stream_rpc_method_handler(self.list_and_watch),
            "Allocate": grpc.unary_unary_rpc_method_handler(self.allocate),
        }
        server = grpc.server(ThreadPoolExecutor(), handlers=[grpc.method_handlers_generic_handler("v1beta1.DevicePlugin", methods)])
        server.add_insecure_port(f"unix:{SOCKET}")
        server.start()
        return server


def register(devices: Devices) -> None:
    """Registers whenever a kubelet starts, which deletes the sockets of all plugins. Ends when the machine is destroyed."""
    server = None
    while Path(sys.argv[1]).exists():
        if Path("kubelet.sock").exists() and not Path(SOCKET).exists():
            if server:
                server.stop(0).wait()
            server = devices.serve()
            try:
                with grpc.insecure_channel("unix:kubelet.sock", options=[("grpc.default_authority", "localhost")]) as kubelet:
                    kubelet.unary_unary("/v1beta1.Registration/Register")(encode("v1beta1", SOCKET, "nvidia.com/gpu"), timeout=10)
            except grpc.RpcError:
                Path(SOCKET).unlink(missing_ok=True)
        time.sleep(0.1)


def main() -> None:
    # The full path is too long for the address of a socket.
    os.chdir(sys.argv[1])
    devices = Devices(int(sys.argv[2]))
    threading.Thread(target=register, args=[devices], daemon=True).start()
    for line in sys.stdin:
        devices.healthy = int(line)
    # gRPC's threads would keep the process alive.
    os._exit(0)


if __name__ == "__main__":
    main()
