"""Runs a command at a terminal, and answers its questions as the reader would."""

import os
import pty
import re
import subprocess

ANSWERS = {
    "Passphrase for the backup: ": "a long passphrase from a password manager",
    "Repeat the passphrase: ": "a long passphrase from a password manager",
    "Backup passphrase: ": "a long passphrase from a password manager",
    "S3 access key ID: ": "YOUR_KEY_ID",
    "S3 secret key: ": "YOUR_SECRET_KEY",
    "Continue? [y/N] ": "y",
}
CURSOR_MOVEMENT = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


def asks(shown: list[str]) -> bool:
    """Whether a page shows a question among a command's output."""
    return any(line.startswith(question.rstrip()) for line in shown for question in ANSWERS)


def run_at_terminal(command: list[str]) -> subprocess.CompletedProcess[str]:
    keyboard, terminal = pty.openpty()
    process = subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal, start_new_session=True)
    os.close(terminal)
    screen = b""
    with os.fdopen(keyboard, "r+b", buffering=0) as device:
        while True:
            try:
                screen += device.read(4096)
            except OSError:
                # Linux reports EIO once the last process has closed the terminal.
                break
            for question, answer in ANSWERS.items():
                if screen.endswith(question.encode()):
                    device.write(f"{answer}\n".encode())
    output = CURSOR_MOVEMENT.sub("", screen.decode()).replace("\r\n", "\n")
    return subprocess.CompletedProcess(command, process.wait(), output)
