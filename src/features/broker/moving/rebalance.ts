import { ClusterError } from '../../../base/errors.ts';
import { sleep } from '../../../base/time/waiting.ts';
import type { HostNode } from '../../../host/host-node.ts';
import type { MoveOrder, RebalanceReport, RebalanceRequest } from '../admin-rows.ts';
import { MovePace, type Pressure } from '../machine/move-pace.ts';
import { brokerContract } from '../operations.ts';
import { moveStepMs, readLoads } from './broker-loads.ts';
import { reconnectGraceMs } from './client-mover.ts';

type Outcome = RebalanceReport['outcome'];

/** The number of clients of one broker, at the start and now. */
interface NodeClientCount {
  readonly node: string;
  readonly before: number;
  clients: number;
  /**
   * Number of clients that the broker may still disconnect. It starts as the number of movable clients, so that no
   * client has to move twice.
   */
  movableCount: number;
}

/** A node may exceed the mean by this fraction, or by `toleratedClients`. */
const toleratedFraction = 0.1;
const toleratedClients = 5;
/** Clients to move per node in the first round. That round is small, because it tests whether clients move at all. */
const firstRoundSize = 50;
const roundGrowth = 4;
/**
 * Minimum fraction of a round's clients that must reach the less loaded nodes. Below it, the rebalance ends as
 * `sticky`, which means that the clients keep returning to their old node.
 */
const progressMin = 0.05;

/**
 * One run of `client rebalance`, which evens out the number of MQTT clients per broker, for example after a node was
 * added. A broker can only disconnect a client, and cannot choose where it reconnects. So this works in rounds of
 * growing size: it disconnects clients from the brokers above the mean, waits for them to return, and checks the
 * result.
 */
export class Rebalance {
  readonly #node: HostNode;
  readonly #withWills: boolean;
  readonly #signal: AbortSignal;
  readonly #untilMs: number;
  readonly #pace: MovePace;
  #brokers: readonly NodeClientCount[] = [];
  #disconnected = 0;
  /** Set when a broker has failed, joined or left during the run. */
  #isInterrupted = false;

  constructor(node: HostNode, { waitMs, withWills }: RebalanceRequest, signal: AbortSignal) {
    const now = node.parts.clock.now();
    this.#node = node;
    this.#withWills = withWills;
    this.#signal = signal;
    this.#untilMs = now + waitMs;
    this.#pace = new MovePace(now);
  }

  /** Rejects with `unavailable` unless all brokers respond to the first query. */
  async run(): Promise<RebalanceReport> {
    const { nodes, loads } = await readLoads(this.#node, 5000);
    this.#brokers = nodes.map((node) => {
      const load = loads.get(node);
      if (load === undefined) {
        throw new ClusterError('unavailable', `the broker of ${node} does not respond; try again`);
      }
      const { clients, wills } = load;
      return { node, before: clients, clients, movableCount: this.#withWills ? clients : clients - wills };
    });
    let outcome: Outcome | undefined = this.#isBalanced ? 'balanced' : undefined;
    for (let size = firstRoundSize; outcome === undefined; size *= roundGrowth) outcome = await this.#runRound(size);
    const rows = this.#brokers.map(({ node, before, clients }) => ({ node, before, after: clients }));
    return { outcome, disconnected: this.#disconnected, nodes: rows };
  }

  get #mean(): number {
    return countClients(this.#brokers) / this.#brokers.length;
  }

  get #isBalanced(): boolean {
    const mean = this.#mean;
    return this.#brokers.every(({ clients }) => clients - mean <= Math.max(toleratedClients, mean * toleratedFraction));
  }

  #findEarlyEnd(): Outcome | undefined {
    if (this.#isInterrupted || this.#signal.aborted || this.#node.state !== 'running') return 'interrupted';
    return this.#node.parts.clock.now() >= this.#untilMs ? 'timeout' : undefined;
  }

  /** Moves up to `size` clients from each broker above the mean. Returns `undefined` if another round is needed. */
  async #runRound(size: number): Promise<Outcome | undefined> {
    const mean = this.#mean;
    const targets = this.#brokers.filter(({ clients }) => clients < mean);
    const to = targets.map(({ node }) => node);
    const [totalBefore, targetClientsBefore, disconnectedBefore] = [
      countClients(this.#brokers),
      countClients(targets),
      this.#disconnected,
    ];
    const plan = this.#brokers.map(
      (broker) => [broker, Math.min(size, broker.movableCount, Math.floor(broker.clients - mean))] as const,
    );
    for (const [broker, count] of plan) await this.#moveClientsFrom(broker, count, to);
    const count = this.#disconnected - disconnectedBefore;
    if (count === 0) return this.#findEarlyEnd() ?? 'unmovable';
    await this.#awaitReturn(totalBefore);
    // Stop if more than half of the disconnected clients have not come back.
    if (totalBefore - countClients(this.#brokers) > count / 2) return this.#findEarlyEnd() ?? 'not-reconnected';
    if (this.#isBalanced) return 'balanced';
    return (
      this.#findEarlyEnd() ?? (countClients(targets) - targetClientsBefore < count * progressMin ? 'sticky' : undefined)
    );
  }

  /**
   * Makes one broker disconnect up to `requested` clients and refer them to the nodes `to`, as fast as the logins
   * allow.
   */
  async #moveClientsFrom(broker: NodeClientCount, requested: number, to: readonly string[]): Promise<void> {
    for (let left = requested; left > 0;) {
      const pressure = await this.#poll();
      if (this.#findEarlyEnd() !== undefined) return;
      const count = Math.min(left, this.#pace.take(this.#node.parts.clock.now(), pressure));
      const moved = count === 0 ? 0 : await this.#requestMove(broker.node, { count, to, withWills: this.#withWills });
      this.#disconnected += moved;
      broker.movableCount -= moved;
      // A broker that moves fewer clients than requested has no more that it can move.
      left = moved < count ? 0 : left - moved;
    }
  }

  async #requestMove(node: string, order: MoveOrder): Promise<number> {
    try {
      return await this.#node.rpc.client(brokerContract).move(order, { node, timeoutMs: 5000 });
    } catch (error) {
      this.#node.parts.logger.warn('the rebalancing of MQTT clients ends, because a broker failed', { node, error });
      this.#isInterrupted = true;
      return 0;
    }
  }

  /** Waits until the cluster has `total` clients again, or the time for reconnecting has passed. */
  async #awaitReturn(total: number): Promise<void> {
    const { clock } = this.#node.parts;
    const untilMs = clock.now() + reconnectGraceMs;
    let isBack = false;
    // `queued` can mean that a broker did not respond, and then its count is stale.
    do isBack = (await this.#poll()) !== 'queued' && countClients(this.#brokers) >= total;
    while (!isBack && clock.now() < untilMs && this.#findEarlyEnd() === undefined);
  }

  /** Waits one step, refreshes the client counts, and returns whether logins are queueing at any broker. */
  async #poll(): Promise<Pressure> {
    await sleep(this.#node.parts.clock, moveStepMs);
    const { nodes, loads, pressure } = await readLoads(this.#node);
    for (const broker of this.#brokers) broker.clients = loads.get(broker.node)?.clients ?? broker.clients;
    this.#isInterrupted ||= nodes.join() !== this.#brokers.map(({ node }) => node).join();
    return pressure;
  }
}

function countClients(brokers: readonly NodeClientCount[]): number {
  return brokers.reduce((sum, { clients }) => sum + clients, 0);
}
