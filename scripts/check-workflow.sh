#!/usr/bin/env bash
# Runs the set-up of each job of the GitHub workflow in a bare Debian root, so that no job relies on a program that only a
# developer's machine has. The root gets Rust, make, git and curl, and micromamba and Node.js if the job installs them.
# usage: scripts/check-workflow.sh [JOB]...    as root
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
workflow=.github/workflows/ci.yml base=$PWD/target/vm/debian-bare

job_text() { awk -v job="  $1:" '/^  [a-z-]+:$/ { inside = $0 == job } inside' $workflow; }

# The arguments of the job's calls of make, one call to a line.
make_calls() {
    job_text "$1" | sed -nE '/\$\{\{/d; s/^ *- run: make //p; s/^ *targets?: \[(.*)\]/\1/p' | tr , '\n' | sed 's/ TAG=.*//'
}

# The parts of scripts/setup.sh that these arguments of make ask for, also through scripts/test.sh.
parts_of() {
    local commands lints
    commands=$(make --dry-run "$@")
    sed -n 's/^scripts\/setup.sh //p' <<< "$commands"
    read -ra lints <<< "$(sed -n 's/^scripts\/test.sh all/test-tools test-ui/p' <<< "$commands")"
    [ ${#lints[@]} = 0 ] || parts_of "${lints[@]}"
}

# in_bare_root DIRECTORY JOB PART...: runs in a mount namespace of its own.
in_bare_root() {
    local root=$1/root file
    mkdir "$1"/{root,upper,work}
    mount -t overlay -o "lowerdir=$base,upperdir=$1/upper,workdir=$1/work" overlay "$root"
    mkdir -p "$root"/{opt/rust,opt/node,checkout}
    mount --bind -o ro "$(rustc --print sysroot)" "$root/opt/rust"
    mount --rbind /dev "$root/dev"
    mount -t proc proc "$root/proc"
    git ls-files -z | tar --null --files-from - -c | tar -C "$root/checkout" -x
    # The root reaches the package registries in the same way as this machine.
    for file in /etc/{hosts,resolv.conf,pip.conf,ssl/certs/ca-certificates.crt} /usr/local/share/ca-certificates ~/.npmrc; do
        [ ! -e "$file" ] || cp -rL --remove-destination --parents "$file" "$root"
    done
    printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d"
    [[ $(job_text "$2") != *setup-micromamba* ]] || cp "$(command -v micromamba)" "$root/usr/local/bin"
    [[ $(job_text "$2") != *setup-node* ]] || mount --bind -o ro "$(node --print 'path.resolve(process.execPath, "../..")')" "$root/opt/node"
    chroot "$root" /usr/bin/env CI=true PATH=/opt/rust/bin:/opt/node/bin:/usr/local/bin:/usr/sbin:/usr/bin /checkout/scripts/setup.sh "${@:3}"
}

if [ "${1-}" = --inside ]; then in_bare_root "${@:2}"; exit; fi
if [ ! -d "$base" ]; then
    mkdir -p "${base%/*}"
    rm -rf --one-file-system "$base.part"
    mmdebstrap --quiet --variant=minbase --include=make,git,curl,ca-certificates bookworm "$base.part"
    mv "$base.part" "$base"
fi
jobs=("$@")
[ $# -gt 0 ] || mapfile -t jobs < <(sed -nE '/^jobs:/,$s/^  ([a-z-]+):$/\1/p' $workflow)
for job in "${jobs[@]}"; do
    words=$(make_calls "$job" | while read -ra call; do parts_of "${call[@]}"; done | xargs -n 1 | awk '!seen[$0]++' | xargs)
    read -ra parts <<< "$words"
    echo "check-workflow: job $job: scripts/setup.sh $words"
    work=$(mktemp -d "$base.XXXXXX") status=0
    unshare --mount "$PWD/scripts/check-workflow.sh" --inside "$work" "$job" "${parts[@]}" || status=$?
    rm -rf --one-file-system "$work"
    [ $status = 0 ] || { echo "check-workflow: job $job cannot set itself up" >&2; exit 1; }
done
