import { CancelSource } from '../../base/cancel.ts';
import { ClusterError } from '../../base/errors.ts';
import { toJson } from '../../base/plain-json.ts';
import { within } from '../../base/time/waiting.ts';
import type { ServerTest } from '../../host/resource-kind.ts';
import type { BridgeInfo } from './api.ts';
import type { BridgeContext, BridgeServer } from './api/bridge.ts';
import type { BridgeDeps } from './bridge-parts.ts';
import type { BridgeFile } from './file/read-bridge.ts';
import type { ServerEntry } from './file/read-servers.ts';

type Deps = Pick<BridgeDeps, 'clock' | 'logger' | 'random' | 'dial'>;

/** The version of the bridge that runs on this node. */
export interface RunningVersion {
  readonly file: BridgeFile;
  readonly readInfo: () => Promise<BridgeInfo>;
}

/** Maximum timeout of a test. It is short, because a person is waiting for the result. */
const testMaxMs = 10_000;

/**
 * Implements `scalebus bridge test`. Connects to all servers of a bridge concurrently, logs in, and disconnects. It
 * sends no message and starts no subscription.
 */
export function testServers(file: BridgeFile, deps: Deps, running?: RunningVersion): Promise<ServerTest[]> {
  // Log the test, because it leaves no entry in the history of resources.
  const servers = file.servers.map(({ label }) => label);
  deps.logger.info('the servers of a bridge are tested', { bridge: file.name, servers });
  return Promise.all(file.servers.map((entry) => testServer(file, entry, deps, running)));
}

async function testServer(
  file: BridgeFile,
  entry: ServerEntry,
  deps: Deps,
  running?: RunningVersion,
): Promise<ServerTest> {
  const { clock } = deps;
  const { connector, secrets } = file;
  const [startMs, timeoutMs, cancel] = [clock.now(), Math.min(file.connectTimeoutMs, testMaxMs), new CancelSource()];
  let waitsFor = '';
  const context = {
    ...createContext(deps, timeoutMs, cancel),
    onWait: (description: string) => void (waitsFor = `: ${description}`),
  };
  const test = async (): Promise<string | undefined> => {
    const server = await open(file, entry);
    if (file.type === 'mqtt' && running !== undefined && (await isConnectedTo(running, server))) {
      return 'the running bridge is connected with this login, so no second connection was opened';
    }
    if (connector.test !== undefined) return connector.test(server, context);
    await (connector.probe?.(server, context) ?? (await connector.connect(server, context)).close());
    return undefined;
  };
  const toTimeoutError = (): Error =>
    new ClusterError('deadline-exceeded', `no answer within ${timeoutMs} ms${waitsFor}`);
  const result = await within(clock, timeoutMs, test(), toTimeoutError).then(
    (note) => ({ isReached: true, ...(note !== undefined && { note: secrets.describe(note) }) }),
    (error: unknown) => ({ isReached: false, note: secrets.describe(error) }),
  );
  cancel.cancel();
  return { server: entry.label, ...result, tookMs: Math.round(clock.now() - startMs) };
}

function open({ tlsSchemes }: BridgeFile, entry: ServerEntry): Promise<BridgeServer> {
  return entry.open(tlsSchemes.includes(entry.scheme));
}

/**
 * True if the running bridge is connected to this server with the same login. Some MQTT servers allow one connection
 * per login, so a test would disconnect the bridge.
 */
async function isConnectedTo({ file, readInfo }: RunningVersion, server: BridgeServer): Promise<boolean> {
  const entry = file.servers.find(({ url }) => url === server.url);
  if (entry === undefined) return false;
  const servers = (await readInfo()).parts.flatMap((part) => part.servers);
  const isActive = servers.some(({ url, state }) => url === entry.label && state === 'active');
  return isActive && toJson(await open(file, entry)) === toJson(server);
}

function createContext({ clock, logger, random, dial }: Deps, timeoutMs: number, cancel: CancelSource): BridgeContext {
  return {
    clock,
    logger,
    part: 0,
    parts: 1,
    // Connectors derive their client names from `origin`, so those differ from the names of the running bridge.
    origin: `test${random.below(2 ** 30).toString(36)}`,
    connectTimeoutMs: timeoutMs,
    sendTimeoutMs: timeoutMs,
    cancel,
    // A link that breaks during the test also rejects the promise that the test awaits.
    onLost: () => undefined,
    dial: async (server, port) => {
      const connection = await dial(server, port, timeoutMs);
      cancel.listen(() => connection.destroy());
      if (cancel.cancelled) throw new ClusterError('cancelled', 'the test has ended');
      return connection;
    },
  };
}
