# A site before it gets a limit. Its routers are for all entry points, and one catches every request.
http:
  middlewares:
    headers: {headers: {frameDeny: true}}
    moved: {redirectRegex: {regex: /old$, replacement: /new}}
    login: {basicAuth: {usersFile: /etc/traefik/htpasswd}}
  routers:
    all: {rule: PathPrefix(`/`), priority: 1000, middlewares: [headers, moved], service: site}
    private: {rule: Path(`/private`), priority: 2000, middlewares: [headers, login], service: site}
  services:
    site: {loadBalancer: {servers: [{url: "http://127.0.0.1:3000"}]}}
