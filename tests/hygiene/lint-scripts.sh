#!/usr/bin/env bash
# Runs shellcheck on every shell file and ruff on every Python file, except those that unlinted.txt lists.
# Python outside the tests also has to pass mypy.
# Usage: tests/hygiene/lint-scripts.sh    The last line is the verdict: "lint-scripts: N passed, N failed".
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1
# shellcheck source=tests/scripts/lib/checks.sh
source tests/scripts/lib/checks.sh
trap 'rm -rf "$scratch"' EXIT

# In a clone that includes files which are yet to be added. A tarball has no git to ask.
project_files() {
    if [ -e .git ]; then
        git -c core.quotePath=false ls-files --cached --others --exclude-standard
    else
        find . -name target -prune -o -type f -printf '%P\n'
    fi
}

# language_of FILE: by its extension, or else by its first line. Prints nothing for other files.
language_of() {
    case $1 in
    *.sh | *.bash) echo shell ;;
    *.py) echo python ;;
    *) sed -nE '1 { s/^#!.*\b(ba|da)?sh\b.*/shell/p; s/^#!.*\bpython.*/python/p; q }' "$1" ;;
    esac
}

# lint-clients.sh checks those that import a framework.
has_right_types() {
    [[ $1 == tests/* || $1 == clients/* || $1 == bench/django_* ]] ||
        mypy --disallow-untyped-defs --follow-imports=silent --no-error-summary --cache-dir="$scratch/mypy" "$1"
}

while read -r file; do
    # git still lists a file whose deletion is not committed.
    [ -f "$file" ] || continue

    case $(language_of "$file") in
    shell) shellcheck --external-sources "$file" ;;
    python) ruff check --quiet --no-cache "$file" && has_right_types "$file" ;;
    *) continue ;;
    esac
    check $? "$file"
done < <(project_files | grep -vxFf tests/hygiene/unlinted.txt)

verdict lint-scripts
