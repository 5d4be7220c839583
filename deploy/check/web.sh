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
    run_web_tests cluster-tests/web --ignore cluster-tests/web/test_oidc.py
}

suite_people() {
    run_web_tests cluster-tests/web/test_people.py
}

need_vault() {
    need_conda_packages "${cache:?}/conda-vault" vault=2.0.1 || cannot_run "needs micromamba, to install Vault from conda-forge"
    PATH=$PATH:$cache/conda-vault/bin
}

suite_oidc() {
    run_web_tests cluster-tests/web/test_oidc.py
}
