import { createServer as createHttpServer, type IncomingMessage, type Server } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { NodeSecrets } from '../io/nodejs/node-secrets.ts';
import { createLogins } from '../node/logins/node-logins.ts';
import { setAccountPassword } from '../state/resources/api/account-password.ts';
import { ConsoleToken } from './access/console-token.ts';
import { OidcLogin } from './access/oidc-login.ts';
import { SessionCookies } from './access/session-cookies.ts';
import { SocketListener, WebSocketOnlyMessage } from './clients/socket-listener.ts';
import { ConsoleApp, type ConsoleParts } from './console-app.ts';
import { HttpListener } from './http-listener.ts';
import { throttlePage, type PageFile } from './page-response.ts';
import { operations } from './operations.ts';
import { toRoutes } from './route.ts';
import { loadOperations } from '../node/all-operations.ts';
import { textToBytes } from '../base/text.ts';
import { ClusterError } from '../base/errors.ts';
import type { Clock } from '../base/clock.ts';
import { WarningLog } from '../base/warning-log.ts';
import { WatchedFiles } from '../io/nodejs/watched-files.ts';
import type { ClusterNode } from '../node/cluster-node.ts';
import type { ConsoleSettings } from './console-options.ts';
import { readGroupMetrics } from '../node/processes/group-metrics.ts';
import { serveConsole } from './console-service.ts';
import { readPackedPage } from './packed-page.ts';
import { hostOf } from '../host/host-of.ts';
import { auditOf } from '../host/node-audit.ts';
import { watchCertificates } from '../io/tls/certificates.ts';
import { throttleHandshakes } from '../io/transport/throttled-handshakes.ts';
import { throttleEnd } from '../io/transport/throttled-ends.ts';
import { throttleRequests } from '../io/transport/throttled-requests.ts';
import { enforceFileReserve } from '../io/transport/socket-listening.ts';
import { countAcceptFailures } from '../io/transport/tcp-connections.ts';
import { UnreadBytes } from '../io/transport/unread-bytes.ts';
import { proxiesToRanges } from '../io/transport/proxies-field.ts';
import { ConsolePort, requestMs } from './access/console-port.ts';
import { followLabels } from '../features/devices/api/follow-labels.ts';
import { guessesOf } from '../host/node-guesses.ts';
import { usageOf } from '../host/node-usage.ts';

/** A console that is ready to handle requests. */
export interface OpenConsole {
  readonly app: ConsoleApp;
  readonly listener: HttpListener;
  readonly sockets: SocketListener;
  /** Creates a server with the console's limits and certificates. It is not listening yet. */
  createServer(): Promise<Server>;
  stop(): void;
}

const connectionsMax = 1000;
/** Reading from a connection pauses while it has more pending requests than this. */
const pipelinedMax = 8;

let page: Promise<ReadonlyMap<string, PageFile>> | undefined;

/**
 * Creates the parts of a console, the web server of a node, and connects them: `app` decides the responses, `listener`
 * adapts it to HTTP, and `sockets` serves WebSocket clients. `createConsole` loads this file on first use.
 */
export async function openConsole(
  node: ClusterNode,
  options: ConsoleSettings,
  consoleToken: ConsoleToken = new ConsoleToken(hostOf(node), options),
): Promise<OpenConsole> {
  const entries = [...operations, ...(await loadOperations())];
  const allOperations = entries.filter((entry) => entry.kind === 'operation');
  const routes = toRoutes(entries);
  const { clock, logger, metrics, access } = node.parts;
  const { sample, fleet, schemas } = serveConsole(node);
  const audit = auditOf(node);
  // The `devices` permission can select devices by label, so the labels must be known before requests are served.
  await followLabels(node);
  const logins = openLogins(node, options, consoleToken);
  const app = new ConsoleApp({
    ...logins,
    operations: allOperations,
    node: hostOf(node),
    clock,
    logger,
    metrics,
    access,
    audit,
    failedLoginLimit: guessesOf(node),
    usage: usageOf(node),
    routes,
    sample,
    fleet,
    api: (feature) => hostOf(node).api({ name: feature.name }),
    schemas,
    readMetrics: () => readGroupMetrics(node),
    page: throttlePage(clock, () => (page ??= loadPage())),
  });
  const { origins = [], socketsMax = 10_000, trustedProxies = [] } = options;
  const port = new ConsolePort(node.parts, proxiesToRanges(trustedProxies));
  // Accounts for the bytes that slow clients have not read yet. A node without such a budget sets no limit.
  const unread = node.parts.unread ?? new UnreadBytes(Infinity);
  const listener = new HttpListener(app, { clock, logger, corsOrigins: options.corsOrigins }, port, unread);
  const sockets = new SocketListener({
    operations: allOperations,
    node: hostOf(node),
    clock,
    logger,
    metrics,
    audit,
    guard: app.guard,
    usage: usageOf(node),
    unsentBytes: unread,
    port,
    origins,
    socketsMax,
  });
  const files = new WatchedFiles(node.parts);
  return {
    app,
    listener,
    sockets,
    createServer: async () => {
      const server = await createServer(options.tls, files);
      throttleServer(server, clock, options.tls !== undefined);
      port.watch(server, connectionsMax + socketsMax);
      return withFileReserve(server, node);
    },
    stop: () => {
      logins.tokens.stop();
      logins.cookies.stop();
      files.stop();
      listener.stop();
      sockets.stop();
    },
  };
}

function throttleServer(server: Server, clock: Clock, hasTls: boolean): void {
  if (hasTls) throttleHandshakes(server, clock);
  else server.on('connection', (socket) => throttleEnd(socket, clock));
  throttleRequests(server, clock, pipelinedMax);
}

/**
 * Makes the server refuse connections when the process is about to run out of file descriptors, so that some remain for
 * storage and for the links between nodes.
 */
function withFileReserve(server: Server, { parts: { clock, logger, metrics } }: ClusterNode): Server {
  enforceFileReserve(server, 'operators', {
    counter: countAcceptFailures(metrics),
    log: new WarningLog(clock, logger),
  });
  return server;
}

async function loadPage(): Promise<ReadonlyMap<string, PageFile>> {
  const files = new Map<string, PageFile>();
  // Compress the files sequentially, so that the other threads of the pool stay free for disk I/O.
  for (const [name, text] of Object.entries(await readPackedPage())) {
    const body = textToBytes(text);
    files.set(name, { body, gzip: await promisify(gzip)(body) });
  }
  return files;
}

async function createServer(tls: ConsoleSettings['tls'], files: WatchedFiles): Promise<Server> {
  const limits = {
    IncomingMessage: WebSocketOnlyMessage as typeof IncomingMessage,
    requestTimeout: requestMs,
    headersTimeout: requestMs,
  };
  if (tls === undefined) return createHttpServer(limits);
  // `ca` and `crl` only serve to verify client certificates, so they are omitted without mutual TLS.
  const { mutual = false, ca, crl: _crl, ...serverCertificate } = tls;
  if (mutual && !ca) throw new ClusterError('invalid-options', 'option tls: give ca with mutual');
  const server = createHttpsServer({ ...limits, handshakeTimeout: requestMs, requestCert: mutual });
  await watchCertificates(files, mutual ? tls : serverCertificate, (certificates) =>
    server.setSecureContext(certificates),
  );
  return server;
}

/** Creates the parts of a console that authenticate its users. */
function openLogins(
  node: ClusterNode,
  options: ConsoleSettings,
  consoleToken: ConsoleToken,
): Pick<
  ConsoleParts,
  | 'logins'
  | 'cookies'
  | 'tokens'
  | 'consoleToken'
  | 'oidc'
  | 'authenticate'
  | 'recheckMs'
  | 'corsOrigins'
  | 'setPassword'
> {
  const { clock, logger, access } = node.parts;
  const { users = {}, login, authenticate, recheckMs = 1000, corsOrigins } = options;
  const { sessions } = serveConsole(node);
  const secrets = new NodeSecrets();
  const { logins, tokens } = createLogins(hostOf(node), {
    users: login === undefined ? users : {},
    login,
    accounts: options.accounts === false ? undefined : access,
  });
  const oidc = options.oidc && new OidcLogin(options.oidc, { clock, access, secrets });
  return {
    oidc,
    logins,
    authenticate,
    recheckMs,
    corsOrigins,
    cookies: new SessionCookies({ node, clock, logger, secrets, logins, sessions, consoleToken, oidc }),
    tokens,
    consoleToken,
    setPassword: (account, password) => setAccountPassword(node, { account, password, by: account }),
  };
}
