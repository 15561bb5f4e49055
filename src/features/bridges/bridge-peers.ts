import type { FoundRetained, OtherBridges, QueueResponses, QueueState, Receipt } from './bridge-parts.ts';
import { joinReports, type NodeReport } from './bridge-reports.ts';
import type { SentState } from './part-runner.ts';
import type { RunningBridge } from './running-bridge.ts';
import { call, defineService } from '../../cluster/rpc/contract.ts';
import { CancelSource } from '../../base/cancel.ts';
import { ClusterError } from '../../base/errors.ts';
import { normalizeTopic } from '../../base/topic.ts';
import type { Resolved } from '../../config/field.ts';
import { listOptions, type sendOptions } from './method-options.ts';
import type { BridgeInfo, BridgePage } from './api.ts';
import { checkAppendOptions } from '../../state/streams/api/engine.ts';
import type { HostNode } from '../../host/host-node.ts';

type Command = 'pause' | 'resume' | 'replay';

/** A message for `send`. */
export interface SentMessage {
  readonly topic: string;
  readonly value: unknown;
  readonly options: Resolved<typeof sendOptions>;
  /**
   * If true, the call only resolves once the queue has stored the message, even if the bridge's `ack` setting would
   * confirm it earlier. A rule sets this for an output that must not be lost, and retries it with the same id. The flag
   * is not in `options`, which come from programs.
   */
  readonly isKept?: true | undefined;
}

interface RetainedQuery {
  readonly part: number;
  readonly filters: readonly string[];
}

/**
 * The RPC service between the nodes that run a bridge, which carries events to an external system. Each node registers
 * one instance for each bridge that it runs, with the bridge's name as the instance id.
 */
const peersContract = defineService('scalebus.bridge-peers', {
  version: '1.0.0',
  methods: {
    report: call<void, NodeReport>({ idempotent: true }),
    command: call<Command, number>(),
    skip: call<void, number>(),
    send: call<SentMessage>(),
    receipts: call<readonly Receipt[]>({ idempotent: true }),
    // `queues` and `retained` let another bridge find the retained MQTT messages that are still queued for a server.
    // The input of `queues` is the id of that server, and it returns `undefined` unless this bridge sends there.
    queues: call<string, readonly QueueState[] | undefined>({ idempotent: true }),
    retained: call<RetainedQuery, FoundRetained | undefined>({ idempotent: true }),
    // The input of the next two methods is a timeout in milliseconds. They are only called for the internal bridges of
    // features, such as the one with which the device history writes to a database.
    //
    // `flush` returns true once the events that this node has accepted are in their queues.
    flush: call<number, boolean>({ idempotent: true }),
    // Waits until the queues are sent, apart from the message keys that are on hold because the part of the server that
    // stores them is down. Returns, for each queue, those keys and the wall time before which all other messages are
    // delivered or dropped.
    awaitPassing: call<number, readonly SentState[]>({ idempotent: true }),
  },
});

/** Validates a message and passes it to the `intake` of a bridge on this node, which appends it to the queue. */
export function sendLocally({ intake }: RunningBridge, { topic, value, options, isKept }: SentMessage): Promise<void> {
  // The id will be stored as a header, so validate the options with that header present.
  checkAppendOptions({ ...options, topic, headers: { ...options.headers, 'scalebus-id': '' } });
  return intake.send(normalizeTopic(topic), value, options, isKept === true);
}

function sendsTo({ file }: RunningBridge, serverId: string): boolean {
  return file.serverId === serverId && file.forwards.length > 0;
}

async function readLocalRetained(
  { runners, file }: RunningBridge,
  { part, filters }: RetainedQuery,
  signal: AbortSignal,
): Promise<FoundRetained | undefined> {
  const runner = runners.get(part);
  if (runner === undefined) throw new ClusterError('unavailable', `part ${part} of bridge ${file.name} has moved`);
  const cancel = new CancelSource();
  signal.addEventListener('abort', () => cancel.cancel(), { once: true });
  return runner.readRetained(filters, cancel);
}

/**
 * Lets any node query and control a bridge, wherever it runs. A bridge has one or more parts, each a queue with its
 * connection. They may run on different nodes, and each has a *runner* on its node. This class registers an RPC service
 * for each local bridge, and calls those services on all nodes to combine their results.
 */
export class BridgePeers implements OtherBridges {
  readonly #rpc: HostNode['rpc'];
  readonly #client;
  readonly #localBridges = new Map<string, RunningBridge>();

  constructor({ rpc }: HostNode) {
    this.#rpc = rpc;
    this.#client = rpc.client(peersContract);
  }

  /** Registers the service instance of a bridge. Returns a function that unregisters it. */
  register(bridge: RunningBridge): () => void {
    const run = async (command: Command | 'skip'): Promise<number> => {
      let count = 0;
      for (const runner of bridge.runners.values()) {
        if (command === 'replay') count += await runner.replay();
        else if (command === 'skip') count += await runner.skip();
        else await runner.setPaused(command === 'pause');
      }
      return count;
    };
    const registration = this.#rpc.register(
      peersContract,
      {
        report: () => bridge.report(),
        command: run,
        skip: () => run('skip'),
        send: (message) => sendLocally(bridge, message),
        receipts: (receipts) => bridge.intake.onReceipts(receipts),
        queues: (serverId) =>
          sendsTo(bridge, serverId) ? Array.from(bridge.runners.values(), (runner) => runner.queueState()) : undefined,
        retained: (query, { signal }) => readLocalRetained(bridge, query, signal),
        flush: (waitMs) => bridge.intake.flush(waitMs),
        awaitPassing: (waitMs) =>
          Promise.all(Array.from(bridge.runners.values(), (runner) => runner.awaitSent(waitMs))),
      },
      { id: bridge.file.name },
    );
    this.#localBridges.set(bridge.file.name, bridge);
    return () => {
      this.#localBridges.delete(bridge.file.name);
      registration.stop();
    };
  }

  /**
   * Lists the bridges that may send to a server. This includes every bridge that does not run on this node, because its
   * server is unknown here.
   */
  names(serverId: string): readonly string[] {
    return [...new Set(this.#rpc.instances(peersContract).map(({ id }) => id))].filter((name) => {
      const localBridge = this.#localBridges.get(name);
      return localBridge === undefined || sendsTo(localBridge, serverId);
    });
  }

  async queues(name: string, serverId: string): Promise<QueueResponses> {
    const responses = await Promise.allSettled(
      this.#rpc
        .instances(peersContract)
        .filter(({ id }) => id === name)
        .map(({ node }) => this.#client.queues(serverId, { node, instanceId: name, timeoutMs: 2000 })),
    );
    const lists = responses.flatMap((response) =>
      response.status === 'fulfilled' && response.value ? [response.value] : [],
    );
    const errors = responses.flatMap((response): unknown[] =>
      response.status === 'rejected' ? [response.reason] : [],
    );
    return { sendsToServer: lists.length > 0, states: lists.flat(), errors };
  }

  retained(
    name: string,
    { node, part }: QueueState,
    filters: readonly string[],
    timeoutMs: number,
  ): Promise<FoundRetained | undefined> {
    return this.#client.retained({ part, filters }, { node, instanceId: name, timeoutMs });
  }

  async list(page?: BridgePage): Promise<readonly BridgeInfo[]> {
    const { after = '', limit } = listOptions.read('bridges.list', page);
    const names = [...new Set(this.#rpc.instances(peersContract).map(({ id }) => id))];
    return Promise.all(
      names
        .filter((name) => name > after)
        .toSorted()
        .slice(0, limit)
        .map((name) => this.info(name)),
    );
  }

  /**
   * Combines the status reports of all nodes. If a node does not respond, its parts are missing, and the state of the
   * bridge is `away`.
   */
  async info(name: string): Promise<BridgeInfo> {
    const responses = await Promise.allSettled(
      this.#nodesOf(name).map((node) => this.#client.report(undefined, { node, instanceId: name, timeoutMs: 2000 })),
    );
    return joinReports(
      name,
      responses.flatMap((response) => (response.status === 'fulfilled' ? [response.value] : [])),
    );
  }

  /**
   * Waits until all messages that the nodes have accepted for a single-part bridge are delivered or dropped, except
   * those in the result's `waitingKeys`, which are on hold. It first flushes the messages from the memory of each node
   * into the queue, and then waits for the queue.
   *
   * All other messages from before the wall time `untilMs` are delivered or dropped. It is `Infinity` if none is left,
   * and 0 if a node has failed, so that nothing is known.
   */
  async awaitSent(name: string, waitMs: number): Promise<SentState> {
    const nodes = this.#nodesOf(name);
    const options = { instanceId: name, timeoutMs: waitMs + 3000 };
    const flushes = await Promise.allSettled(nodes.map((node) => this.#client.flush(waitMs, { ...options, node })));
    const isQueued = flushes.every((flush) => flush.status === 'fulfilled' && flush.value);
    const responsive = nodes.filter((_, index) => flushes[index]?.status === 'fulfilled');
    const responses = await Promise.allSettled(
      responsive.map((node) => this.#client.awaitPassing(waitMs, { ...options, node })),
    );
    const states = responses.flatMap((one) =>
      one.status === 'fulfilled' ? one.value : { untilMs: 0, waitingKeys: [] },
    );
    return {
      untilMs: isQueued && states.length > 0 ? Math.min(...states.map(({ untilMs }) => untilMs)) : 0,
      waitingKeys: states.flatMap(({ waitingKeys }) => waitingKeys),
    };
  }

  /** Runs a command on all parts of a bridge. Resolves with the number of replayed or skipped messages. */
  async command(name: string, command: Command | 'skip'): Promise<number> {
    const { parts, state } = await this.info(name);
    const nodes = [...new Set(parts.map(({ node }) => node))];
    const counts = await Promise.all(
      nodes.map((node) => {
        const options = { node, instanceId: name, timeoutMs: 600_000 };
        return command === 'skip' ? this.#client.skip(undefined, options) : this.#client.command(command, options);
      }),
    );
    if (state === 'away') {
      throw new ClusterError('unavailable', `a part of bridge ${name} is offline: ${command} again when it is back`);
    }
    return counts.reduce((sum, count) => sum + count, 0);
  }

  /**
   * Passes a message to a bridge that does not run on this node. It always uses the first node by name, so that
   * consecutive messages keep their order.
   */
  send(name: string, message: SentMessage): Promise<void> {
    return this.#client.send(message, { node: this.#nodesOf(name)[0], instanceId: name, timeoutMs: 60_000 });
  }

  sendReceipts(node: string, name: string, receipts: readonly Receipt[]): Promise<void> {
    return this.#client.receipts(receipts, { node, instanceId: name });
  }

  #nodesOf(name: string): readonly [string, ...string[]] {
    const [first, ...others] = this.#rpc
      .instances(peersContract)
      .flatMap(({ id, node }) => (id === name ? [node] : []))
      .toSorted();
    if (first === undefined) {
      throw new ClusterError('not-found', `no node runs a bridge ${name}; see scalebus bridge ls`);
    }
    return [first, ...others];
  }
}
