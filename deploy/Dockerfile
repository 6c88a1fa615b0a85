# Build: docker build -f deploy/Dockerfile -t tocsin:0.1.0 .
# ./dev release creates the same images without a container engine.
FROM mambaorg/micromamba:2 AS micromamba

FROM debian:13-slim AS build
# With it, ./dev gets the compiler, CMake and Python.
COPY --from=micromamba /bin/micromamba /usr/local/bin/
ENV PATH=/src/build/toolchain/bin:$PATH
WORKDIR /src
COPY dev ./
COPY tools/dev tools/dev
# The result bundles libraries of the base image, which may lack security updates.
RUN apt-get update -qq && apt-get upgrade -y -qq && ./dev setup build \
    && apt-get install -y -qq --no-install-recommends busybox tzdata-legacy
COPY . .
ARG REVISION=unknown
RUN cmake -S . -B build/image -G Ninja -DBUILD_TESTING=OFF -DTOCSIN_UI=ON -DTOCSIN_COMMIT=$REVISION \
    && ninja -C build/image tocsin
RUN tools/image-root build/image /debug busybox && cp build/image/tocsin /debug/usr/bin/
# Use --build-arg TOOLS= to build an image without a shell.
ARG TOOLS=busybox
RUN tools/image-root build/image /out $TOOLS

# The image contains only the programs, their libraries, CA certificates, time zones and a shell.
FROM scratch AS tree
COPY --from=build /out/ /
ARG REVISION=unknown
LABEL org.opencontainers.image.title="tocsin" \
      org.opencontainers.image.description="An Alertmanager and a Prometheus in one small program" \
      org.opencontainers.image.version="0.1.0" \
      org.opencontainers.image.revision="$REVISION" \
      org.opencontainers.image.licenses="Apache-2.0"
USER 65534:65534
EXPOSE 9093 9094/tcp 9094/udp 9090
# Keeps the sandbox on even if a kubeconfig needs a program. --no-sandbox disables it.
ENV TOCSIN_SANDBOX=true

# A replacement for prom/prometheus: docker build --target prometheus
FROM tree AS prometheus
WORKDIR /prometheus
VOLUME /prometheus
ENTRYPOINT ["/bin/prometheus"]
CMD ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]

# A replacement for prom/alertmanager. It also runs a configuration with both components.
FROM tree AS alertmanager
WORKDIR /alertmanager
VOLUME /alertmanager
ENTRYPOINT ["/bin/alertmanager"]
CMD ["--config.file=/etc/alertmanager/alertmanager.yml", "--storage.path=/alertmanager"]

# docker build --target debug adds a shell (regardless of TOOLS), debug information and core dumps.
FROM alertmanager AS debug
COPY --from=build /debug/ /
ENV TOCSIN_CORE_DUMPS=true

FROM alertmanager
