# shellcheck shell=bash
# The tests of the JSON API and the dashboard. Sourced by deploy/test and deploy/bench, after lib.sh.

# Installs Debian's Chromium and the Python packages, and sets `web_python`.
need_browser() {
    local requirements=${top:?}/cluster-tests/web/requirements.txt environment
    environment=${cache:?}/python-web-$(sha256sum <"$requirements" | cut -c 1-12)
    install_packages chromium fonts-dejavu-core fonts-inter openssl python3-venv
    if [ ! -f "$environment/installed" ]; then
        python3 -m venv "$environment"
        "$environment/bin/pip" install --quiet --no-compile --requirement "$requirements"
        touch "$environment/installed"
    fi
    web_python=$environment/bin/python
}

suite_web() {
    need_browser
    unpack_package prometheus
    install_packages ansible-core
    PATH=${web_python%/*}:$PATH:$cache/debian-prometheus/usr/bin PYTHONDONTWRITEBYTECODE=1 \
        "$web_python" -m pytest --quiet -p no:cacheprovider --tb=short cluster-tests/web
}
