import type { Clock, MonotonicMs } from '../base/clock.ts';
import { errorText, withoutCode } from '../base/errors.ts';
import { withoutUndefined } from '../base/option-checks.ts';
import { endsInTime } from '../base/time/waiting.ts';
import type { NodeSummary, SummaryQuery } from '../node/summary/api.ts';
import { nodeServiceName, type NodeVersion, withVersions } from '../host/node-version.ts';
import { callWire } from '../host/operations/call-nodes.ts';
import { nodeWires, type SummaryStats } from '../node/operations.ts';
import type { ConsoleNode } from './console-node.ts';

/** One node in a sample. It has neither `stats` nor `error` until its first response. */
export interface SampledNode extends Partial<NodeVersion> {
  readonly name: string;
  readonly address: string;
  /** The node's membership status, as the node of this console sees it. */
  readonly status: string;
  /** The node's counters. In a cluster of more than 30 nodes, `members` is empty. */
  readonly stats?: SummaryStats;
  /**
   * Up to 30 members whose status this node sees differently than the node of this console. The status `missing` means
   * that it does not know the member.
   */
  readonly differences?: NodeSummary['members'];
  readonly error?: string;
}

/** A member that was removed in the last hour and has not come back. */
export interface GoneNode {
  readonly name: string;
  readonly address: string;
  readonly status: string;
  readonly atMs: number;
}

/** The state of all nodes at one time. */
export interface ClusterSampleData {
  /** The node that took the sample. */
  readonly by: string;
  readonly atMs: number;
  readonly nodes: readonly SampledNode[];
  readonly gone: readonly GoneNode[];
}

/**
 * The latest stats query to one node. While it is running, `result` is that of the previous query, unless that is
 * stale.
 */
interface NodePoll {
  readonly at: MonotonicMs;
  running: Promise<void> | undefined;
  result: Pick<SampledNode, 'stats' | 'differences' | 'error'>;
}

const queryTimeoutMs = 1000;
/** Maximum time that a sample waits for responses. A slower node is shown with its previous result. */
const waitMs = 100;
const staleMs = 10_000;
const smallClusterMax = 30;
const goneRetentionMs = 3_600_000;
const metrics = [
  'bus_events_sent_total',
  'bus_events_refused_total',
  'bus_events_unsent_total',
  'bus_events_dropped_total',
  'bus_delivery_unknown_total',
  'registry_leader',
  'registry_events_total',
  'registry_keys',
  'registry_bytes',
  'registry_sessions',
].map((name) => `scalebus_${name}`);

/**
 * Provides the console's overview of the cluster. A *sample* is a snapshot of all members with their counters, for
 * which this node polls every node. All viewers share the queries, and none are sent while nobody reads the sample.
 */
export class ClusterSample {
  readonly #node: ConsoleNode;
  readonly #clock: Clock;
  #polls = new Map<string, NodePoll>();
  #gone: readonly GoneNode[] = [];

  constructor(node: ConsoleNode, clock: Clock) {
    this.#node = node;
    this.#clock = clock;
  }

  /** Interval between two queries to a node: about one second, rising to about four with 200 nodes. */
  get periodMs(): number {
    return Math.min(800 + 15 * this.#polls.size, 3800);
  }

  /** Remembers a member that was removed. */
  noteGone({ name, address, status }: Omit<GoneNode, 'atMs'>): void {
    const others = this.#gone.filter((one) => one.name !== name);
    this.#gone = [{ name, address, status, atMs: this.#clock.wallMs() }, ...others].slice(0, smallClusterMax);
  }

  async read(): Promise<ClusterSampleData> {
    const members = this.#node.members().toSorted((left, right) => (left.name < right.name ? -1 : 1));
    const localStatuses = new Map(members.map(({ name, status }) => [name, status]));
    const polls = new Map(members.map(({ name }) => [name, this.#pollIfDue(name, localStatuses)]));
    this.#polls = polls;
    await endsInTime(this.#clock, waitMs, Promise.all([...polls.values()].flatMap(({ running }) => running ?? [])));
    const instances = this.#node.rpc.instances(nodeServiceName);
    const atMs = this.#clock.wallMs();
    return {
      by: this.#node.name,
      atMs,
      nodes: withVersions<SampledNode>(members, instances).map(({ name, address, status, version, commit }) =>
        Object.assign({ name, address, status }, withoutUndefined({ version, commit }), polls.get(name)?.result),
      ),
      gone: this.#gone.filter((one) => !localStatuses.has(one.name) && atMs - one.atMs < goneRetentionMs),
    };
  }

  #pollIfDue(name: string, localStatuses: ReadonlyMap<string, string>): NodePoll {
    const now = this.#clock.now();
    const last = this.#polls.get(name);
    if (last !== undefined && (last.running !== undefined || now - last.at < this.periodMs)) return last;
    const poll: NodePoll = {
      at: now,
      running: undefined,
      result: last !== undefined && now - last.at < staleMs ? last.result : {},
    };
    poll.running = this.#fetchStats(name, localStatuses, poll);
    return poll;
  }

  async #fetchStats(node: string, localStatuses: ReadonlyMap<string, string>, poll: NodePoll): Promise<void> {
    const isSmall = localStatuses.size <= smallClusterMax;
    // `rowsMax` limits the lists in the response, such as subscriptions. A large cluster gets fewer rows per node.
    const query: SummaryQuery = { rowsMax: isSmall ? smallClusterMax : 3, metrics };
    try {
      const stats = await callWire(this.#node.rpc, nodeWires.stats, query, { node, timeoutMs: queryTimeoutMs });
      poll.result = {
        stats: {
          ...stats,
          members: isSmall ? stats.members : [],
          subscriptions: stats.subscriptions.slice(0, query.rowsMax),
        },
        differences: compareMembers(stats.members, localStatuses).slice(0, smallClusterMax),
      };
    } catch (error) {
      poll.result = { error: withoutCode(errorText(error)) };
    }
    poll.running = undefined;
  }
}

function compareMembers(
  members: NodeSummary['members'],
  localStatuses: ReadonlyMap<string, string>,
): NodeSummary['members'] {
  const names = new Set(members.map(({ name }) => name));
  return [
    ...members
      .filter(({ name, status }) => localStatuses.get(name) !== status)
      .map(({ name, status }) => ({ name, status })),
    ...[...localStatuses.keys()].filter((name) => !names.has(name)).map((name) => ({ name, status: 'missing' })),
  ];
}
