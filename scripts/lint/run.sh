#!/usr/bin/env bash
# run.sh: shellcheck, ruff and mypy for each script of the tree that exempt.txt does not list. That list never grows.
# It also runs actionlint on the workflows.
# scripts/setup.sh installs shellcheck. This script installs the other tools into the user's cache folder.
set -euo pipefail
cd "$(dirname -- "${BASH_SOURCE[0]}")/../.."

tools=${XDG_CACHE_HOME:-$HOME/.cache}/kagami/lint
if ! cmp -s scripts/lint/requirements.txt "$tools/requirements.txt"; then
    python3 -m venv --clear "$tools"
    "$tools/bin/pip" install --quiet --disable-pip-version-check --requirement scripts/lint/requirements.txt
    cp scripts/lint/requirements.txt "$tools"
fi

files=$(git ls-files --cached --others --exclude-standard | grep -vxFf scripts/lint/exempt.txt)
shell=() python=()
while IFS= read -r file; do
    [ -f "$file" ] || continue
    first_line=
    [ ! -x "$file" ] || read -r first_line <"$file" || true
    case $file:$first_line in
        *.py:* | *:'#!'*python*) python+=("$file") ;;
        *.sh:* | *:'#!'*sh) shell+=("$file") ;;
    esac
done <<<"$files"

status=0
shellcheck --external-sources --source-path=SCRIPTDIR "${shell[@]}" || status=1
# One by one, because mypy refuses two scripts of the same name.
for file in "${python[@]}"; do
    "$tools/bin/ruff" check --quiet --no-cache --line-length 120 "$file" || status=1
    "$tools/bin/mypy" --cache-dir "$tools/cache" --check-untyped-defs --ignore-missing-imports \
        --follow-imports silent --no-error-summary "$file" || status=1
done
workflows=(.github/workflows/*.yml)
"$(scripts/conda-tools.sh actionlint actionlint=1.7.12)/actionlint" "${workflows[@]}" || status=1
echo "checked ${#shell[@]} shell scripts, ${#python[@]} Python scripts and ${#workflows[@]} workflows"
exit $status
