#!/bin/sh
# Cargo calls this script in place of rustc for the crates of this repository. The protocol is
# generic, so its counters are compiled in `zab_models`. Crates that hardly run during a search are not
# optimized, because optimizing them would take longer than it saves.
crate=
for word; do
    [ "$before" = --crate-name ] && crate=$word
    before=$word
done
case "${crate#keepright_}" in
types | zab | verification | search | zab_models)
    exec "$@" -C instrument-coverage -C opt-level=1
    ;;
*) exec "$@" -C instrument-coverage -C opt-level=0 ;;
esac
