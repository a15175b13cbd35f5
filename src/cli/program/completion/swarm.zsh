#compdef swarm
# Completions of swarm for zsh: source <(swarm completion zsh), or this as _swarm in a folder of $fpath
_swarm() {
    local line value
    local -a found
    local -i files=0
    while IFS= read -r line; do
        if [[ $line == :files ]]; then
            files=1
        else
            value=${line%%$'\t'*}
            found+=("${value//:/\\:}:${line#*$'\t'}")
        fi
    done < <("${words[1]}" __complete zsh -- "${(@Q)words[2,CURRENT]}" 2>/dev/null)
    (( $#found )) && _describe -t swarm swarm found
    (( files )) && _files
}
if [[ $funcstack[1] == _swarm ]]; then _swarm "$@"; else compdef _swarm swarm; fi
