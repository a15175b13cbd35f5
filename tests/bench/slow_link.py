"""Runs a command, and delays its standard input and output as a link with a round trip of $ROUND_TRIP_MS does."""

import contextlib
import os
import queue
import subprocess
import sys
import threading
import time

DELAY_SECONDS = int(os.environ.get("ROUND_TRIP_MS", "50")) / 2000


def relay(source: int, target: int) -> None:
    chunks: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

    def receive() -> None:
        while data := os.read(source, 1 << 16):
            chunks.put((time.monotonic() + DELAY_SECONDS, data))
        chunks.put((0, b""))

    threading.Thread(target=receive, daemon=True).start()
    with contextlib.suppress(BrokenPipeError), open(target, "wb") as output:
        while (chunk := chunks.get())[1]:
            time.sleep(max(0, chunk[0] - time.monotonic()))
            output.write(chunk[1])
            output.flush()


def main() -> None:
    (its_input, to_it), (from_it, its_output) = os.pipe(), os.pipe()
    # The TCP handshake.
    time.sleep(2 * DELAY_SECONDS)
    with subprocess.Popen(sys.argv[1:], stdin=its_input, stdout=its_output):
        os.close(its_input)
        os.close(its_output)
        threading.Thread(target=relay, args=(0, to_it), daemon=True).start()
        relay(from_it, 1)


if __name__ == "__main__":
    main()
