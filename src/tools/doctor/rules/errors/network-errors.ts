// The errors of the connection from a client to the API server. The files are those of Go 1.26 and client-go 0.37.2.
// Node's wordings are included for the requests that the doctor sends itself.
import { sh } from "../../../../base/shell.ts";
import { certificateNameStep, renewalSteps } from "../../advice/control-plane-steps.ts";
import type { Step } from "../../model/finding.ts";
import { type Captures, type ErrorRow, errorRow } from "./row.ts";

const WRONG_NAME =
  /certificate (?:is valid for|is not valid for any|relies on legacy)|cannot validate certificate for/;
const READINESS = {
  text: "see whether the API server is ready.",
  command: sh`kubectl get --raw '/readyz?verbose' --request-timeout=10s`,
};

/** kubectl prints these like errors of the API server, but another program has sent them (rest/request.go). */
// biome-ignore format: a table
export const RESPONDER_ERRORS: readonly ErrorRow[] = [
  errorRow(["address", "a proxy or load balancer responds with an error in place of the API server"],
    /(?:<title>|<h1>|on the server \(")(?:50[234] |Bad Gateway|no healthy upstream|upstream connect error)/,
    connect),
  errorRow(["address", "a web server or a login page responds in place of the API server"],
    /(?:group list(?:: |" err=")|unreachable: )(?:the server could not find the requested|invalid character '<'|couldn't get version\/kind)|(?:\): |on the server \(")<(?:html|HTML|!DOCTYPE|!doctype)|serializer for text\/html|error: invalid character '<'/,
    connect,
    "correct the host, port and path of the server's URL, or log in at the proxy in front of it."),
  errorRow(["kubeconfig", "the client sends plain HTTP to a port that expects TLS"],
    /Client sent an HTTP request to an HTTPS server|malformed HTTP response "\\{1,4}x15|group list(?:: |" err=")the server rejected our request for an unknown/,
    connect,
    (_, observation) => [observation.attempt?.command, (observation.route?.own ?? observation.route?.used)?.server].some((text) => text?.includes("http://"))
      ? { summary: "the server's URL begins with http://", fix: [{ text: "change it to https://." }] } : undefined),
];

/** Helm and controllers wrap the same texts. */
// biome-ignore format: a table
export const NETWORK_ERRORS: readonly ErrorRow[] = [
  // net/http/transport.go, which reduces a proxy's response to CONNECT to its status text
  errorRow(["address", "the client's proxy cannot be reached, or does not forward the connection"],
    /proxyconnect tcp|socks connect|(?:connect to the server|"): (?:Proxy Authentication Required|Forbidden|Bad Gateway|Service Unavailable|Gateway Time-?out)(?![ :\w])/,
    connect,
    (captures) => ({
      summary: "the request is sent to a proxy (HTTPS_PROXY, or proxy-url in the kubeconfig), which does not forward it",
      fix: [
        { text: "if the cluster needs no proxy, exempt its address, and remove any proxy-url.", command: sh`export NO_PROXY="\${NO_PROXY:-$no_proxy}",${hostOf(captures)}` },
        { text: "otherwise, check that the proxy or tunnel runs, accepts your login, and reaches the API server." },
      ],
    })),
  // net/net.go, net/dnsclient_unix.go
  errorRow(["lookup", "the server's name cannot be resolved"],
    /(?:dial tcp: lookup|getaddrinfo E\w{1,12}) (?<host>\w[\w.-]{0,253})/,
    resolve),
  // crypto/x509/verify.go, crypto/tls/{alert,conn}.go
  errorRow(["process", "the server's certificate is not valid at the client's time"],
    /certificate (?:has expired|is not yet valid)(?: or is not yet valid: current time \S{1,40} is (?<side>before|after) (?<date>[\w:+-]{1,40}))?/,
    showCertificate,
    ({ side, date }, observation) => ({
      summary: `by the client's clock, the server's certificate is not valid ${side === undefined ? "now" : `${side} ${date}`}`,
      fix: [{ text: "check this machine's clock.", command: sh`date -u` }, ...(side === "before" ? [] : renewalSteps(observation))],
    })),
  errorRow(["kubeconfig", "the server's certificate does not include the name that the client uses"],
    WRONG_NAME,
    showCertificate,
    (captures, observation) => ({
      summary: `the certificate of ${hostOf(captures)} does not include the name that the client uses`,
      fix: [certificateNameStep(observation, hostOf(captures))],
    })),
  errorRow(["kubeconfig", "the client does not trust the CA of the server's certificate"],
    /x509: (?:certificate signed by unknown authority|failed to load system roots)|certificate is not trusted|self.signed certificate|unable to (?:verify the first|get local issuer) certificate|certificate signature failure/,
    showCertificate,
    (captures) => ({
      summary: "the server's certificate is not signed by the CA that the client was given",
      fix: [showCertificate(captures), { text: "if the issuer is the cluster's CA, the client has that of another or a rebuilt cluster: fetch the kubeconfig or CA file again. Otherwise a proxy is in between, and must pass TLS through." }],
    })),
  errorRow(["authentication", "the server rejects the client's certificate, or requires one"],
    /remote error: tls: (?:(?:bad|unsupported|revoked|expired|unknown) certificate|certificate required)/,
    { text: "see the dates and the issuer of the client's certificate.", command: sh`kubectl config view --minify --flatten -o 'jsonpath={..client-certificate-data}' | base64 -d | openssl x509 -noout -dates -issuer` }),
  errorRow(["address", "the port does not use TLS"],
    /server gave HTTP response to HTTPS client|does not look like a TLS handshake|wrong version number/,
    connect,
    "correct the port in the server's URL, or let the load balancer pass TCP through."),
  errorRow(["address", "the TLS handshake fails"],
    /x509: |\btls: /,
    showCertificate),
  // syscall/zerrors_linux_amd64.go, net/http/{transport,client,h2_bundle}.go; kubectl's pkg/cmd/util/helpers.go
  errorRow(["address", "nothing listens at the server's address, or a firewall rejects the connection"],
    /was refused - did you specify|connection refused|actively refused it|ECONNREFUSED/,
    connect),
  errorRow(["address", "the client's machine cannot open a connection"],
    /socket: too many open files|connect: (?:cannot assign requested address|operation not permitted|permission denied)/,
    { text: "see its limit of open files, its sockets and its firewall.", command: sh`ulimit -n; ss -s; nft list ruleset` }),
  errorRow(["address", "packets do not reach the server's machine, or do not return"],
    /no route to host|network is unreachable|host is down|E(?:HOST|NET)UNREACH|connect ETIMEDOUT|dial tcp \S{1,99} (?:i\/o timeout|connect)/,
    connect),
  errorRow([undefined, "the connection is accepted, but the TLS handshake gets no response"],
    /TLS handshake timeout/,
    connect),
  errorRow([undefined, "the server, or something on the way, has closed the connection"],
    /connection reset by peer|broken pipe|ECONNRESET|socket hang up|forcibly closed|(?:the server|"): (?:unexpected )?EOF|http2: (?:client connection|server sent GOAWAY)|stream error|transport connection broken|error when reading response body/,
    connect),
  errorRow([undefined, "the client's time has run out before its rate limiter let it send a request"],
    /client rate limiter Wait returned an error/,
    { text: "compare the client's QPS and timeout with its number of requests, and see what it was waiting for." }),
  errorRow([undefined, "no response has arrived in time"],
    /context deadline exceeded|Client\.Timeout|timeout awaiting response headers|i\/o timeout|request canceled|connection timed out/,
    READINESS),
];

function hostOf({ dialed = "HOST" }: Captures): string {
  return dialed.replace(/:\d{1,5}$/, "");
}

function connect({ dialed = "HOST:PORT" }: Captures): Step {
  return {
    text: "see how far a connection gets without a proxy and without credentials, from here and from a control-plane node.",
    command: sh`curl -vk --noproxy '*' --max-time 10 ${`https://${dialed}/livez`}`,
  };
}

export function resolve({ host = "HOST" }: Captures): Step {
  return {
    text: "see whether the name is unknown, or the name server is silent.",
    command: sh`time getent hosts ${host}`,
  };
}

export function showCertificate({ dialed = "HOST:PORT" }: Captures): Step {
  return {
    text: "see the dates, names and issuer of the certificate that it serves.",
    command: sh`openssl s_client -connect ${/:\w{1,5}$/.test(dialed) ? dialed : `${dialed}:443`} </dev/null 2>/dev/null | openssl x509 -noout -dates -issuer -ext subjectAltName`,
  };
}
