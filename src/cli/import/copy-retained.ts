import { copierIdPrefix } from '../../cluster/access/system-names.ts';
import { type Address, addressToText, findAddress } from '../../base/address.ts';
import { ClusterError } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import type { CommandRuntime } from '../../host/commands/command.ts';
import { CommandFailure, exitCodes } from '../../host/commands/exit-code.ts';
import type { ClientMessage } from '../../io/mqtt/machine/client/client-packets.ts';
import { parseFilter, widestFilters } from '../../io/mqtt/machine/topic-filter.ts';
import { withProcessKeptAlive, NodeClock } from '../../io/nodejs/node-clock.ts';
import { readCertificates } from '../../io/tls/certificates.ts';
import { TcpConnections } from '../../io/transport/tcp-connections.ts';
import { createTlsDialer } from '../../io/transport/tls-connections.ts';
import { RetainedClient } from './retained-client.ts';

/** The arguments and flags of `scalebus retained copy`. */
export interface CopyInput {
  readonly from: string;
  readonly to: string;
  readonly filters?: readonly string[] | undefined;
  /** True to overwrite the topics that the target already has. */
  readonly replaces: boolean;
  readonly ca?: string | undefined;
  readonly cert?: string | undefined;
  readonly certKey?: string | undefined;
  /** Idle time after which a broker is assumed to have sent all its retained messages. */
  readonly quietMs: number;
}

interface BrokerEndpoint {
  readonly address: Address;
  readonly isSecure: boolean;
  readonly user: string | undefined;
  readonly password: string | undefined;
}

type Messages = ReadonlyMap<string, ClientMessage>;

/**
 * `scalebus retained copy`: copies the retained messages of one running MQTT broker to another, for a migration. It
 * connects to both as an ordinary client, and fails if a message was not copied.
 */
export async function copyRetained(runtime: CommandRuntime, input: CopyInput): Promise<void> {
  const { filters: requestedFilters = ['#'], replaces, quietMs } = input;
  const invalidFilter = requestedFilters.find(
    (filter) => parseFilter(filter)?.filter !== filter || filter.startsWith('$SYS'),
  );
  if (invalidFilter !== undefined) {
    throw new ClusterError('invalid-topic', `--filter is ${invalidFilter}; give a filter such as room/#`);
  }
  const filters = widestFilters(requestedFilters);
  const from = readEndpoint(input.from, runtime.readEnv('SCALEBUS_FROM_PASSWORD'));
  const to = readEndpoint(input.to, runtime.readEnv('SCALEBUS_TO_PASSWORD'));
  const withEndpoint = <Result>(
    endpoint: BrokerEndpoint,
    use: (broker: RetainedClient) => Promise<Result>,
  ): Promise<Result> => withBroker(endpoint, { work: runtime, input }, use);
  const [sourceMessages, readFailures] = await withEndpoint(
    from,
    async (broker) => [await broker.read(filters, quietMs), broker.failed] as const,
  );
  // If everything was requested, compare with the broker's own count later, to detect messages that it has not sent.
  const reportedCount = filters.includes('#')
    ? await withEndpoint(from, (broker) => findRetainedCount(broker, quietMs))
    : undefined;
  // Read the target as late as possible, because devices that have already migrated keep writing to it.
  const targetMessages: Messages = replaces
    ? new Map()
    : await withEndpoint(to, (broker) => broker.read(filters, quietMs));
  const missing = [...sourceMessages.values()].filter(({ topic }) => !targetMessages.has(topic));
  const writeFailures = await withEndpoint(to, async (broker) => {
    if (!broker.mayRetain) throw new ClusterError('rejected', 'the target offers no retained messages at QoS 1');
    await broker.write(missing);
    return broker.failed;
  });
  const [copied, skipped, failed] = [
    missing.length - writeFailures.length,
    sourceMessages.size - missing.length,
    [...readFailures, ...writeFailures],
  ];
  runtime.print({ copied, kept: skipped, failed }, [
    ...failed.map(({ topic, why }) => `not copied: ${topic}: ${why}`),
    `retained messages copied: ${copied}${skipped === 0 ? '' : `; kept as the target has them: ${skipped}`}`,
  ]);
  if (reportedCount !== undefined && reportedCount > sourceMessages.size + readFailures.length) {
    const advice = 'the others begin with $, are hidden from this user, or were dropped; copy them with --filter';
    runtime.terminal.note(
      `warning: the source counts ${reportedCount} retained messages and has sent ${sourceMessages.size}; ${advice}`,
    );
  }
  if (failed.length > 0) throw new CommandFailure(exitCodes.failed);
}

/**
 * Returns the number of retained messages that a mosquitto broker reports, excluding its own in `$SYS`. Returns
 * `undefined` for other brokers, or if `$SYS` cannot be read.
 */
async function findRetainedCount(broker: RetainedClient, quietMs: number): Promise<number | undefined> {
  try {
    const sysMessages = await broker.read(['$SYS/#'], quietMs);
    const [version, count] = ['version', 'retained messages/count'].map((name) => {
      const payload = sysMessages.get(`$SYS/broker/${name}`)?.payload;
      return payload && bytesToText(payload);
    });
    return version?.startsWith('mosquitto') === true && count !== undefined
      ? Number(count) - sysMessages.size
      : undefined;
  } catch (error) {
    // Many users may not read `$SYS`, and the copy does not need it.
    if (error instanceof ClusterError && (error.code === 'unauthorized' || error.code === 'link-lost')) {
      return undefined;
    }
    throw error;
  }
}

function readEndpoint(url: string, passwordFromEnv: string | undefined): BrokerEndpoint {
  const [, scheme, user, password, host = ''] =
    /^(?:(mqtts?):\/\/)?(?:([^:/]*)(?::(.*))?@)?([^@/]+)\/?$/.exec(url) ?? [];
  const address = findAddress(host, scheme === 'mqtts' ? 8883 : 1883);
  // With an unknown scheme, the pattern takes the scheme for a user name and `//…` for its password.
  if (address === undefined || password?.startsWith('//') === true) {
    // The error does not quote the URL, because it may contain a password.
    throw new ClusterError(
      'invalid-options',
      'give each broker as HOST:PORT, mqtt://USER@HOST:PORT or mqtts://USER@HOST:PORT',
    );
  }
  if (password !== undefined) {
    throw new ClusterError('invalid-options', 'give the passwords in SCALEBUS_FROM_PASSWORD and SCALEBUS_TO_PASSWORD');
  }
  return { address, isSecure: scheme === 'mqtts', user, password: user === undefined ? undefined : passwordFromEnv };
}

/**
 * Connects to a broker while `use` runs. It tries MQTT 5 first, which carries message properties and reports refusals,
 * and falls back to 3.1.1.
 */
async function withBroker<Result>(
  { address, isSecure, user, password }: BrokerEndpoint,
  { work: runtime, input: { ca, cert, certKey: key } }: { readonly work: CommandRuntime; readonly input: CopyInput },
  use: (broker: RetainedClient) => Promise<Result>,
): Promise<Result> {
  const clock = withProcessKeptAlive(new NodeClock());
  const dialer = isSecure
    ? createTlsDialer(clock, await readCertificates(withoutUndefined({ ca, cert, key })))
    : new TcpConnections({ clock });
  // `level` is the MQTT protocol level: 4 is MQTT 3.1.1.
  const open = async (level: 4 | 5): Promise<RetainedClient> => {
    const secret = password === undefined ? undefined : textToBytes(password);
    const clientId = `${copierIdPrefix}${process.pid}`;
    const login = {
      level,
      cleanStart: true,
      keepAlive: 60,
      clientId,
      will: undefined,
      user,
      password: secret,
      properties: {},
    };
    const connection = await dialer.dial(address, { timeoutMs: 10_000 });
    const broker = new RetainedClient(connection, {
      clock,
      signal: runtime.terminal.signal,
      name: addressToText(address),
      login,
    });
    try {
      await broker.open();
      return broker;
    } catch (error) {
      broker.close();
      throw error;
    }
  };
  const broker = await open(5).catch((error: unknown) => {
    const lacksMqtt5 =
      error instanceof ClusterError && /does not speak this version|has closed the connection/.test(error.message);
    if (lacksMqtt5) return open(4);
    throw error;
  });
  try {
    return await use(broker);
  } finally {
    broker.close();
  }
}
