# Immutable machines on QEMU. `demo` runs everything, and the other scripts are its steps. See docs/images.md.
demo: demo.ikt
build: build.ikt
group: group.ikt
keys: keys.ikt
