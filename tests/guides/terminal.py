"""Runs a command at a terminal, and answers its questions as the reader would."""

import os
import pty
import re
import subprocess
import termios

ANSWERS = {
    "Passphrase for the backup: ": "a long passphrase from a password manager",
    "Repeat the passphrase: ": "a long passphrase from a password manager",
    "Backup passphrase: ": "a long passphrase from a password manager",
    "S3 access key ID: ": "YOUR_KEY_ID",
    "S3 secret key: ": "YOUR_SECRET_KEY",
    "Continue? [y/N] ": "y",
}
COLUMNS = 500
CURSOR_MOVEMENT = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


def asks(shown: list[str]) -> bool:
    """Whether a page shows a question among a command's output."""
    return any(line.startswith(question.rstrip()) for line in shown for question in ANSWERS)


def run_at_terminal(command: list[str]) -> subprocess.CompletedProcess[str]:
    keyboard, terminal = pty.openpty()
    termios.tcsetwinsize(terminal, (50, COLUMNS))
    environment = os.environ | {"TERM": "xterm"}
    process = subprocess.Popen(
        command, stdin=terminal, stdout=terminal, stderr=terminal, env=environment, start_new_session=True
    )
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
    # A line of progress is padded to the window's width, and drawn repeatedly. Each version becomes a line.
    lines = re.findall(rf"[^\r\n]{{1,{COLUMNS}}}", CURSOR_MOVEMENT.sub("\n", screen.decode()))
    output = "".join(f"{line.rstrip()}\n" for line in lines if line.strip())
    return subprocess.CompletedProcess(command, process.wait(), output)
