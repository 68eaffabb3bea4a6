"""MinIO on loopback, behind a proxy that delays its responses."""

import asyncio
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from harness.rest import Rest, wait_for
from harness.server import Server, free_port

URL = "s3://stele/bench"


@contextmanager
def slow_store(minio: Path, folder: Path, latency_ms: int) -> Iterator[dict[str, str]]:
    """Yields the variables with which a process reaches `URL`."""
    (folder / "objects/stele").mkdir(parents=True)
    port, paths = free_port(), {"PYTHONPATH": ":".join(sys.path)}
    variables = {
        **dict.fromkeys(("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), "benchmark"),
        **dict.fromkeys(("MINIO_UPDATE", "MINIO_BROWSER"), "off"),
        **dict.fromkeys(("AWS_ALLOW_HTTP", "AWS_EC2_METADATA_DISABLED"), "true"),
        "HOME": str(folder),
    }
    with (
        Server([minio, "server", f"--address=127.0.0.1:{port}", folder / "objects"], folder / "minio.log", variables=variables),
        Server([sys.executable, __file__, str(port), str(latency_ms)], folder / "proxy.log", variables=paths) as proxy,
    ):
        wait_for("MinIO", lambda: Rest(f"127.0.0.1:{port}").text("GET", "/minio/health/cluster") is not None)
        yield variables | {"AWS_ENDPOINT": "http://127.0.0.1:" + proxy.announced(r"port (\d+)\n")}


async def _relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay: float) -> None:
    """Delays each chunk on its own, so that the throughput is not limited."""
    queue: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

    async def deliver() -> None:
        while (item := await queue.get())[1]:
            await asyncio.sleep(item[0] - time.monotonic())
            writer.write(item[1])
        writer.close()

    delivery = asyncio.create_task(deliver())
    with suppress(OSError):
        while chunk := await reader.read(1 << 20):
            queue.put_nowait((time.monotonic() + delay, chunk))
    queue.put_nowait((0, b""))
    await delivery


async def _serve(upstream: int, delay: float) -> None:
    async def connect(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        from_store, to_store = await asyncio.open_connection("127.0.0.1", upstream)
        await asyncio.gather(_relay(from_client, to_store, 0), _relay(from_store, to_client, delay))

    server = await asyncio.start_server(connect, "127.0.0.1", 0, backlog=1024)
    print("port", server.sockets[0].getsockname()[1], flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(_serve(int(sys.argv[1]), int(sys.argv[2]) / 1000))
