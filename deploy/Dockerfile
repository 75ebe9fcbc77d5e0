# The image of a Go service with Shoal, here the demo. It has only the program and CA
# certificates. Run this in the root of the repository:
#   docker build -f deploy/Dockerfile -t shoal-demo .
FROM golang:1.26 AS build
WORKDIR /src
COPY . .
RUN CGO_ENABLED=0 go build -tags grpcnotrace -trimpath -buildvcs=false -ldflags='-s -w' -o /demo ./cmd/demo

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /demo /demo
USER 65532:65532
EXPOSE 8080/tcp 7946/tcp 7946/udp
ENTRYPOINT ["/demo"]
