# Builds Kagami from source: docker build --file Containerfile --tag kagami .
FROM rust:1.100-slim-bookworm AS build
RUN apt-get update \
    && apt-get install -y --no-install-recommends dpkg-dev libclang-dev libkrb5-dev pkg-config python3
WORKDIR /source
COPY . .
ARG KAGAMI_MAINTAINER
# The small crate comes first, because only it needs system libraries.
RUN scripts/kerberos.sh target/dist \
    && cargo build --profile dist --locked \
    && scripts/package.sh --fast target/dist /package \
    && rm -rf target

# `--build-context package=FOLDER` replaces this stage by a folder with one finished package.
FROM scratch AS package
COPY --from=build /package/kagami_*.deb /

FROM debian:12-slim
COPY scripts/containers/healthcheck.sh /usr/local/bin/kagami-healthcheck
# A fixed user id keeps the volumes readable for the next image. The platform may choose any other id, so everybody can
# read the shipped configs, which hold no secret, and create data directories. The package is only mounted,
# because a copy would stay in a layer.
RUN --mount=type=bind,from=package,target=/package \
    groupadd --gid 9092 kagami \
    && useradd --uid 9092 --gid 9092 --home-dir /var/lib/kagami --shell /usr/sbin/nologin kagami \
    && apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates /package/kagami_*.deb \
    && chmod 755 /usr/local/bin/kagami-healthcheck \
    && chmod 644 /etc/kagami/*.properties \
    && chmod 1777 /var/lib/kagami /var/lib/kagami/salvage /var/backups/kagami \
    && rm -rf /var/lib/apt/lists/*
USER 9092:9092
VOLUME /var/lib/kagami
# `kagami restore` notes its progress here. Any other user id than 9092 has no home folder.
ENV XDG_STATE_HOME=/var/lib/kagami/.local/state
EXPOSE 9092 9093 9094 9095 9492 9493
# A broker may need minutes to recover its logs. Podman keeps this line only with `--format docker`.
HEALTHCHECK --interval=10s --timeout=5s --start-period=10m CMD ["kagami-healthcheck"]
CMD ["kagami-broker", "--config", "/etc/kagami/broker.properties"]
