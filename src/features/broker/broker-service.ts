import { ChangedAccounts } from './access/changed-accounts.ts';
import type { Broker } from './broker.ts';
import type { ServiceHandlers } from '../../cluster/rpc/service-types.ts';
import { read } from '../../config/read.ts';
import { ClusterError } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import type { HostNode } from '../../host/host-node.ts';
import { type Evacuate, evacuationsOf, requestDrainsOf } from '../../host/node-modules.ts';
import { addReadinessCheck } from '../../host/readiness.ts';
import { nodeSinksOf } from '../../state/sinks/api/node-sinks-of.ts';
import { Evacuation } from './moving/evacuation.ts';
import { Rebalance } from './moving/rebalance.ts';
import { brokerContract, rebalanceInput } from './operations.ts';

/** The RPC service of a running broker. */
export interface BrokerService {
  /** Publishes the address to which other brokers can redirect their clients when they stop. */
  advertise(address: string): void;
  stop(): void;
}

/**
 * Registers the RPC service behind the commands `scalebus client` and `scalebus retained`, and the broker's readiness
 * check. It also registers the evacuation, which moves the broker's clients to other nodes before this one stops.
 * `closePorts` stops the listeners from accepting connections, and leaves existing ones open.
 *
 * Brokers also discover each other through this service, so it MUST run from before the broker's `whenReady` until
 * after its `stop`.
 */
export function serveBroker(node: HostNode, broker: Broker, closePorts: () => Promise<void>): BrokerService {
  const evacuation = new Evacuation(node, broker, closePorts);
  const evacuate: Evacuate = (extraMs) => evacuation.run(extraMs);
  evacuationsOf(node).add(evacuate);
  // The broker waits for the replies of devices in its own stop, because rules may send commands until then.
  const limitDrain = async (limitMs: number): Promise<void> => broker.limitDrain(limitMs);
  requestDrainsOf(node).add(limitDrain);
  const changedAccounts = new ChangedAccounts(node.parts.access, node.parts.clock);
  // `findRights` is set if the account has lost a permission.
  const unlisten = broker.onRevoked((user, { findRights }) => {
    if (findRights !== undefined) changedAccounts.add(user);
  });
  const removeCheck = addReadinessCheck(node.startup, () =>
    evacuation.hasBegun ? 'mqtt broker: it moves its clients to other nodes' : broker.findOutage(),
  );
  // If this node cannot store messages, disconnect the clients that wait for an acknowledgement, so they try another.
  const unlistenOutages = nodeSinksOf(node).onOutage(() => broker.releasePublishers());
  const handlers = { ...createHandlers(broker, changedAccounts), ...createMoveHandlers(node, broker, evacuation) };
  let addressesByBroker = new Map<string, string | undefined>();
  // The address is not known yet. `advertise` replaces this registration with one that has it.
  let registration = node.rpc.register(brokerContract, handlers, { id: 'starting' });
  const instances = node.rpc.instances$(brokerContract).subscribe(() => {
    const others = node.rpc.instances(brokerContract).filter((instance) => instance.node !== node.name);
    const before = addressesByBroker;
    addressesByBroker = new Map(others.map((instance) => [instance.node, instance.tags['address']]));
    broker.setBrokers(addressesByBroker);
    for (const other of addressesByBroker.keys()) {
      if (!before.has(other)) void fetchChangedAccounts(node, other, broker, changedAccounts);
    }
  });
  return {
    advertise: (address) => {
      const earlier = registration;
      registration = node.rpc.register(brokerContract, handlers, { tags: { address } });
      earlier.stop();
    },
    stop: () => {
      evacuationsOf(node).delete(evacuate);
      requestDrainsOf(node).delete(limitDrain);
      unlisten();
      removeCheck();
      unlistenOutages();
      instances.unsubscribe();
      registration.stop();
    },
  };
}

/**
 * Fetches the accounts that have recently lost a permission from a broker that has just appeared, and schedules a check
 * of their sessions. This node may have started after those changes. `account[0]` is the user name.
 */
async function fetchChangedAccounts(
  node: HostNode,
  other: string,
  broker: Broker,
  changed: ChangedAccounts,
): Promise<void> {
  try {
    for (const account of await node.rpc.client(brokerContract).changedAccounts(undefined, { node: other })) {
      if (!changed.has(account[0])) broker.scheduleRecheck(account[0], () => changed.findPermissions(account));
    }
  } catch (error) {
    // Every other broker has the same list.
    node.parts.logger.debug('another broker has not named its changed accounts', { node: other, error });
  }
}

type Handlers = ServiceHandlers<typeof brokerContract.methods>;
type MoveMethod = 'load' | 'move' | 'rebalance';

function createMoveHandlers(node: HostNode, broker: Broker, evacuation: Evacuation): Pick<Handlers, MoveMethod> {
  let isRebalancing = false;
  return {
    load: () => (evacuation.hasBegun || node.state !== 'running' ? { ...broker.load, isLeaving: true } : broker.load),
    move: (order) => broker.mover.move(order, 'rebalance'),
    rebalance: async (input, { signal }) => {
      const request = read(rebalanceInput, input);
      if (isRebalancing) throw new ClusterError('conflict', 'the clients are being rebalanced already');
      isRebalancing = true;
      return new Rebalance(node, request, signal).run().finally(() => (isRebalancing = false));
    },
  };
}

function createHandlers({ admin }: Broker, changed: ChangedAccounts): Omit<Handlers, MoveMethod> {
  return {
    async *clients(input) {
      const [clientId, after] = readListQuery(input);
      for await (const { connection, isConnected, isStored, ...session } of admin.clients(
        clientId || undefined,
        after,
      )) {
        const { user, remote, level, at } = connection;
        const info = { node: connection.node, remote, version: versions[level] ?? '', connectedAt: at };
        const reports =
          clientId === '' ? [] : (await admin.reports(clientId)).map((report) => withoutUndefined(report));
        yield {
          ...session,
          connected: isConnected,
          persistent: isStored,
          ...info,
          ...(user === undefined ? {} : { user }),
          ...(reports.length === 0 ? {} : { reports }),
        };
      }
    },
    changedAccounts: () => changed.list(),
    kick: (input) => admin.kick(checkString(input), false),
    endSession: (input) => admin.kick(checkString(input), true),
    async *retained(input) {
      for await (const { topic, qos, payload } of admin.retained(...readListQuery(input))) {
        yield { topic, qos, payload };
      }
    },
    removeRetained: (input) => admin.removeRetained(checkString(input)),
  };
}

/** The names of the MQTT versions, by the protocol level in CONNECT. */
const versions: Readonly<Record<number, string>> = { 3: '3.1', 4: '3.1.1', 5: '5' };

/**
 * Parses the input of a list method: a client id or topic filter, and the key after which the page begins. An empty
 * `after` means the first page, and an empty client id means all clients.
 */
function readListQuery(input: unknown): [text: string, after: string] {
  const [text, after] = [input].flat();
  return [checkString(text), typeof after === 'string' ? after : ''];
}

function checkString(input: unknown): string {
  if (typeof input === 'string' && input.length <= 1024) return input;
  throw new ClusterError('invalid-options', 'give a client id or a topic filter: a string of at most 1024 characters');
}
