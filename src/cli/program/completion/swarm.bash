# Completions of swarm for bash: source <(swarm completion bash)
_swarm() {
    local line
    COMPREPLY=()
    while IFS= read -r line; do
        case $line in
            :files) compopt -o default 2>/dev/null ;;
            *) COMPREPLY+=("${line%%$'\t'*}") ;;
        esac
    done < <("${COMP_WORDS[0]/#\~/$HOME}" __complete bash -- "${COMP_LINE:0:COMP_POINT}" 2>/dev/null)
}
complete -F _swarm swarm
