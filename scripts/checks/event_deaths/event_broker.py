"""A nats-server with one JetStream stream on disk."""

import asyncio
import json
import shutil
from pathlib import Path
from typing import Any

import nats

from event_webhook import Receiver
from process import ScriptError

STREAM, SUBJECT = "events", "s3.events"
BATCH, TIMEOUT_S = 1000, 60


class Broker(Receiver):
    def __init__(self, directory: Path) -> None:
        super().__init__("broker", directory)
        if not (program := shutil.which("nats-server") or shutil.which("/usr/sbin/nats-server")):
            raise ScriptError("nats-server is not installed")
        self.url = f"nats://127.0.0.1:{self.port}"
        self.command = [program, "--addr=127.0.0.1", f"--port={self.port}", "--jetstream", f"--store_dir={directory}"]

    def create_stream(self) -> None:
        asyncio.run(self._create_stream())

    def messages(self) -> list[Any]:
        return asyncio.run(self._messages())

    async def _create_stream(self) -> None:
        async with await nats.connect(self.url) as connection:
            await connection.jetstream(timeout=TIMEOUT_S).add_stream(name=STREAM, subjects=[SUBJECT])

    async def _messages(self) -> list[Any]:
        async with await nats.connect(self.url) as connection:
            jetstream = connection.jetstream(timeout=TIMEOUT_S)
            count = (await jetstream.stream_info(STREAM)).state.messages
            consumer = await jetstream.pull_subscribe(SUBJECT, "check")
            by_sequence: dict[int, Any] = {}
            while len(by_sequence) < count:
                for message in await consumer.fetch(min(BATCH, count - len(by_sequence)), TIMEOUT_S):
                    by_sequence[message.metadata.sequence.stream] = json.loads(message.data)
                    await message.ack()
            return list(by_sequence.values())
