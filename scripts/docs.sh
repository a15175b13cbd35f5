#!/usr/bin/env bash
# Checks the links and anchors of all Markdown files, and builds the manual as a site in target/book. Needs no network.
# usage: scripts/docs.sh    (after scripts/setup.sh docs)
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$PWD/target/tools:$PATH
pages=target/book-src

die() { printf 'docs: %s\n' "$*" >&2; exit 1; }
# The CLI's help has placeholders such as tcp://HOST:PORT, which are not links.
check_links() { lychee --offline --include-fragments --no-progress --exclude ':PORT' "$@"; }

for tool in mdbook lychee; do
    command -v "$tool" >/dev/null || die "$tool is not installed; run scripts/setup.sh docs"
done

for page in docs/*.md docs/internals/*.md; do
    [ "$page" = docs/README.md ] || grep -q "^- .*](${page#docs/})" docs/README.md \
        || die "$page is not listed in docs/README.md, so the site would omit it"
done

rm -rf "$pages"
mkdir -p "$pages"

# Pages that code, scripts and the OpenAPI description name, as links. planted.md is made up by a test in tests/tidy.
name='[A-Za-z0-9/_-]+\.md(#[a-z0-9_-]+)?'
{
    git grep --untracked -IohE "\bdocs/$name" -- ':!*.md' ':!tests/corpus' | grep -v /planted.md
    grep -oE "$name" docs/openapi.yaml | sed 's|^|docs/|'
} | sort -u | sed 's|.*|- [&](../&)|' > target/named-in-source.md

mapfile -t markdown < <(git ls-files --cached --others --exclude-standard '*.md')
check_links "${markdown[@]}" target/named-in-source.md

# The site keeps the repository's layout, with the files that pages link to, so that relative links work in both.
cp -r --parents ./*.md LICENSE docs compose proto packaging .github/workflows src/runtime/apparmor.profile "$pages"
{
    printf '%s\n' '[Overview](README.md)' '[Contents](docs/README.md)'
    sed -nE 's|^## |\n# |p; s|^- (\[[^]]+\])\(([^)]+)\).*|- \1(docs/\2)|p' docs/README.md
    printf '%s\n' '' '# Project' '- [Example stacks](compose/README.md)' '- [Contributing](CONTRIBUTING.md)' \
        '- [Changelog](CHANGELOG.md)'
} > "$pages/SUMMARY.md"
mdbook build
check_links --root-dir "$PWD/target/book" 'target/book/**/*.html'
echo "The manual is in target/book/index.html"
