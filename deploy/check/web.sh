# shellcheck shell=bash
# The tests of the JSON API and the dashboard. Sourced by deploy/test and deploy/bench, after lib.sh.

BROWSER_PACKAGES='chromium fonts-dejavu-core fonts-inter openssl python3-venv'

# Installs Chromium and the Python packages, and sets `web_python`.
need_browser() {
    local requirements
    # shellcheck disable=SC2086 # A list of words.
    install_packages $BROWSER_PACKAGES
    mapfile -t requirements <"${top:?}/cluster-tests/web/requirements.txt"
    need_python_packages "${cache:?}/python-web" "${requirements[@]}"
    web_python=$cache/python-web/bin/python
}

run_web_tests() { # arguments of pytest
    PATH=${web_python%/*}:$PATH run_pytest "$cache/python-web" "$@"
}

suite_web() {
    run_web_tests cluster-tests/web
}
