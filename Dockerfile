# The Stele image. It needs BuildKit. See docs/guides/containers.md.

ARG BUILDER_IMAGE=rust:1.100.1-bookworm
ARG BASE_IMAGE=debian:bookworm-slim
# `compiled` builds the sources. `prebuilt` takes the file `stele` from the root of the build context.
ARG BINARY=compiled

# The builder needs a C++ compiler, make and Perl. The default image has them.
FROM ${BUILDER_IMAGE} AS compiled
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,target=/src/target,sharing=locked \
    cargo build --release --locked --bin stele --features all-connectors,vendored \
    && cp target/release/stele /stele

FROM scratch AS prebuilt
COPY stele NOTICES* /

FROM ${BINARY} AS binary

FROM ${BASE_IMAGE}
# `stele derived sync` needs git and ssh. A prebuilt binary without the feature `vendored` may link OpenSSL and zlib.
# A base image that has all of these builds without a network.
RUN if ! { command -v git && command -v ssh && test -s /etc/ssl/certs/ca-certificates.crt \
        && ldconfig -p | grep -F libssl.so.3 && ldconfig -p | grep -F libz.so.1; } >/dev/null; then \
        apt-get update \
        && apt-get install --yes --no-install-recommends ca-certificates git libssl3 openssh-client zlib1g \
        && rm -rf /var/lib/apt/lists/*; \
    fi
# ssh refuses to run as a user without an entry in /etc/passwd.
RUN echo 'stele:x:65532:65532:Stele:/home/stele:/usr/sbin/nologin' >>/etc/passwd \
    && echo 'stele:x:65532:' >>/etc/group \
    && install -d -o 65532 -g 65532 /home/stele /var/lib/stele
COPY --from=binary --chmod=755 /stele /usr/local/bin/stele
# The licences of the dependencies, if `.ci/release` has put them beside the binary.
COPY --from=binary /NOTICES* /usr/share/doc/stele/

LABEL org.opencontainers.image.title="Stele" \
      org.opencontainers.image.description="A wide-column store on object storage that keeps SQL-defined tables up to date" \
      org.opencontainers.image.licenses="Apache-2.0"
USER 65532:65532
# Queries spill to /tmp. As a volume, it stays writable under a read-only root.
VOLUME ["/var/lib/stele", "/tmp"]
EXPOSE 8080 5432
ENTRYPOINT ["stele"]
# These are options and not variables, because variables would also override the configuration files of other roles.
CMD ["up", "--listen", "0.0.0.0:8080", "--pg-listen", "0.0.0.0:5432", "--dir", "/var/lib/stele"]
