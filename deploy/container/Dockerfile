# One image for managers, plugins and the command line. `./deploy/release image` builds the program and this image:
# its context is a directory with the program and the authorities of the machine that builds it.
# The base must have a glibc that is at least as new as that of the build machine.
ARG BASE=debian:bookworm-slim
FROM ${BASE}
COPY infrakit /usr/bin/infrakit
COPY ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
# A fixed user, so that volumes keep their owner.
RUN groupadd --system --gid 700 infrakit \
    && useradd --system --uid 700 --gid 700 --home-dir /var/lib/infrakit --create-home --shell /usr/sbin/nologin infrakit \
    && install -d -o infrakit -g infrakit -m 0750 /run/infrakit /run/infrakit/plugins
USER infrakit
ENV INFRAKIT_PLUGINS_DIR=/run/infrakit/plugins INFRAKIT_RUNTIME_DIR=/run/infrakit
VOLUME ["/var/lib/infrakit", "/run/infrakit/plugins"]
# Peers and clients; metrics and health, if --monitor names it.
EXPOSE 7701 7790
ENTRYPOINT ["/usr/bin/infrakit"]
CMD ["--help"]
