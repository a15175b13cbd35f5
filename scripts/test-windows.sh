#!/usr/bin/env bash
# Runs the Windows client under Wine against a real daemon: a context over TLS, a deploy of a project that was saved on
# Windows, exec, cp, a credential helper, and one login for a command over SSH.
# usage: scripts/isolate.sh scripts/test-windows.sh SWARM CLIENT.exe      (as root)
set -euo pipefail

say() { printf 'test-windows: %s\n' "$*" >&2; }
die() { say "FAILED: $*"; exit 1; }

[ $# = 2 ] || die "usage: scripts/isolate.sh scripts/test-windows.sh SWARM CLIENT.exe"
swarm=$(realpath "$1") client=$(realpath "$2") name=${NAME:-windows-$$} work=$(mktemp -d)
export WINEPREFIX=$work/wine WINEDEBUG=-all WINEDLLOVERRIDES='mscoree,mshtml=' WINEPATH='C:\bin' LC_ALL=C.UTF-8
unset DISPLAY WAYLAND_DISPLAY
drive=$WINEPREFIX/drive_c

clean_up() {
    local status=$?
    # Both end only what belongs to this prefix and this cluster.
    wineserver --kill || true
    wineserver --wait
    "$swarm" dev down --name "$name" >/dev/null || status=1
    rm -rf "$work"
    exit $status
}
trap clean_up EXIT
trap 'say "FAILED in line $LINENO"' ERR

host() { "$swarm" -H "unix:///run/swarm-dev/$name/1/swarm.sock" "$@"; }
windows() { timeout 120 wine 'C:\bin\swarm.exe' "$@"; }
# save FILE: standard input, with CRLF.
save() { mkdir -p "$(dirname "$1")"; sed 's/$/\r/' > "$1"; }
# expect TEXT COMMAND...
expect() {
    local output
    output=$("${@:2}") || die "${*:2}: exit code $?"
    [ "$output" = "$1" ] || die "${*:2}: expected '$1', got '$output'"
}

say "starting a daemon and Wine"
"$swarm" dev up --name "$name" --nodes 1 -- -H tcp://0.0.0.0:2376 >/dev/null
address=tcp://$(host node inspect --format '{{.Status.Addr}}' self):2376
mkdir -p "$work"/image/{bin,tmp} "$drive/bin"
cp "$(command -v busybox)" "$work/image/bin/"
for applet in sh cat sleep stty; do ln -s busybox "$work/image/bin/$applet"; done
tar -C "$work/image" -c . | host image import --cluster - app:1 >/dev/null
wineserver --persistent
wineboot --init 2>/dev/null
cp "$client" "$drive/bin/swarm.exe"
# Windows 10 has this library, which Rust's random numbers need, and Wine 8.0 does not.
[ -e "$drive/windows/system32/bcryptprimitives.dll" ] || x86_64-w64-mingw32-gcc -x c -shared -o "$drive/bin/bcryptprimitives.dll" - <<'END'
#include <windows.h>
#include <ntsecapi.h>
BOOL WINAPI ProcessPrng(BYTE *data, SIZE_T size) { return RtlGenRandom(data, size); }
END

say "a context over TLS"
host token create --cert "$drive/certificates" laptop &>/dev/null
windows context create prod --docker "host=$address,ca=C:\\certificates\\ca.pem,cert=C:\\certificates\\cert.pem,key=C:\\certificates\\key.pem"
windows context use prod
expect Leader windows node ls --format '{{.ManagerStatus}}'

say "deploy"
mkdir "$drive/my shop"; cd "$drive/my shop"
save compose.yml <<'END'
services:
  web:
    image: app:1
    command: [sleep, "600"]
    stop_grace_period: 0s
    env_file: .\settings\web.env
    volumes: ['.\site:/site:ro', '.\data:/data']
    configs: [page]
    secrets: [key]
configs:
  page:
    file: .\site\index.html
secrets:
  key:
    file: C:\my shop\settings\key.txt
END
save settings/web.env <<< 'GREETING=grüß dich'
save settings/key.txt <<< key
save site/index.html <<< page
windows deploy -f '.\compose.yml' -p shop

say "exec"
container=$(windows ps --quiet)
# shellcheck disable=SC2016 # for the container's shell
expect '<grüß dich>' windows service exec shop_web sh -c 'echo "<$GREETING>"'
expect $'page\r\npage\r\nkey\r' windows exec "$container" cat /page /site/index.html /run/secrets/key
expect shop_dir-data host volume ls --quiet
head -c 1000000 /dev/urandom > random
windows exec -i "$container" cat < random > echoed
cmp random echoed
windows exec "$container" sh -c 'exit 7' && code=0 || code=$?
[ "$code" = 7 ] || die "exec: expected exit code 7, got $code"

say "exec with a terminal"
python3 - "$container" <<'PYTHON'
import fcntl, os, pty, re, signal, struct, sys, termios

pid, terminal = pty.fork()
if pid == 0:
    os.execvp("wine", ["wine", r"C:\bin\swarm.exe", "exec", "-it", sys.argv[1], "sh"])
seen = b""

def expect(text):
    global seen
    signal.alarm(60)
    while text not in re.sub(rb"\x1b\[[0-9;?]*[a-zA-Z]|\s", b"", seen):
        seen += os.read(terminal, 4096)
    seen = b""

signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"timed out; the terminal shows {seen!r}"))
fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 30, 100, 0, 0))
expect(b"#")
os.write(terminal, b"stty size\r")
expect(b"30100")
# In raw mode, a key arrives without Enter. Wine passes on neither Ctrl-C nor a new size, so those are not tested.
os.write(terminal, b"echo $((6*7)); read -n 1 key; exit $key\r")
expect(b"42")
os.write(terminal, b"3")
signal.alarm(60)
code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
sys.exit(0 if code == 3 else f"expected exit code 3, got {code}")
PYTHON

say "cp"
windows cp 'C:\my shop\settings' "$container:/tmp"
expect $'key\r' host exec "$container" cat /tmp/settings/key.txt
windows cp "$container:/tmp/settings" '..\copy'
diff -r settings ../copy
windows cp "$container:/tmp/settings/key.txt" "C:\\"
cmp settings/key.txt ../key.txt

say "a credential helper"
save "$drive/docker/config.json" <<< '{"credsStore": "test"}'
save "$drive/bin/docker-credential-test.cmd" <<< '@echo %1> C:\action.txt'
windows --config 'C:\docker' logout registry.test >/dev/null
grep -q erase "$drive/action.txt" || die "the credential helper was not run"

say "one login"
# In place of ssh.exe: counts the login, and runs the host's end of the session with the context above.
x86_64-w64-mingw32-gcc -x c -o "$drive/bin/ssh.exe" - <<'END'
#include <process.h>
#include <stdio.h>
int main(void) {
    FILE *log = fopen("C:\\logins.txt", "ab");
    fputs("login\n", log);
    fclose(log);
    return _spawnlp(_P_WAIT, "swarm.exe", "swarm", "system", "dial-stdio", NULL);
}
END
windows -H ssh://manager.test service exec -i shop_web cat < random > echoed
cmp random echoed
expect login cat "$drive/logins.txt"

windows daemon 2> message && die "the client has a daemon"
grep -q 'only the client' message || die "daemon: $(cat message)"
say "passed"
