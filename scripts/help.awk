# Prints the targets of a Makefile that have a comment after ##, in groups.
# usage: awk -f scripts/help.awk Makefile TITLE=PATTERN...
BEGIN {
    FS = ":.*## "
    for (groups = 0; groups + 2 < ARGC; groups++) {
        split(ARGV[groups + 2], pair, "=")
        text[groups] = pair[1] ":\n"
        pattern[groups] = pair[2]
    }
    ARGC = 2
}
/^[a-z0-9-]+:.*## / {
    for (group = 0; group < groups - 1 && $1 !~ pattern[group]; group++) continue
    text[group] = text[group] sprintf("  make %-22s %s\n", $1, $2)
}
END { for (group = 0; group < groups; group++) print text[group] }
