import { timeToText } from '../../../base/date-text.ts';
import { hashText } from '../../../base/hash.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { Access } from '../../../cluster/access/api.ts';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import { call, defineService } from '../../../cluster/rpc/contract.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { GossipedMap } from '../../../host/gossiped-map.ts';
import { type Concern, healthOf } from '../../../host/node-health.ts';
import { CounterMetrics } from '../../../io/metrics/counter-metrics.ts';
import { nodeSinksOf } from '../../../state/sinks/api/node-sinks-of.ts';
import { countEdgeDevices } from '../../devices/api/edge-states.ts';
import {
  catchingUpWire,
  type EdgeInfo,
  type EdgeStateEvent,
  edgesService,
  edgeStateTopic,
  listEdgesWire,
  toStateEvent,
} from '../api/edge-info.ts';
import { edgeMetrics } from '../edge-metrics.ts';
import { defaultAwayMaxMs } from '../options.ts';
import type { EdgeStatus } from './edge-status.ts';

/** The stored state of an edge. Of two records, the one with the higher `version` wins. */
type EdgeRecord = Omit<EdgeInfo, 'state'> & Pick<EdgeStateEvent, 'state'> & StoredStatus & { readonly version: number };

interface StoredStatus extends Omit<EdgeStatus, 'isCatchingUp'> {
  /** Until when the edge counts as catching up, unless a later status extends or ends that. */
  readonly catchUpDeadlineMs?: number;
}

/** The live link of an edge on this node. */
export interface EdgeConnection {
  readonly setStatus: (status: EdgeStatus) => void;
  readonly close: () => void;
}

interface Link {
  readonly edge: string;
  /** The edge's last status. It is missing until the first one has arrived. */
  status: StoredStatus | undefined;
  /** When bytes last arrived from the edge, as far as the periodic checks have seen. */
  lastSeenMs: number;
  /** The last known number of devices, which outlasts the channel that has reported them. */
  devices: number;
}

const edgesContract = defineService(edgesService.name, {
  version: edgesService.version,
  methods: {
    list: listEdgesWire.method,
    catchingUp: catchingUpWire.method,
    /** Returns the records of the edges that are connected to the node, with their present figures. */
    connected: call<void, readonly EdgeRecord[]>({ idempotent: true }),
    digest: call<void, number>({ idempotent: true }),
    merge: call<readonly EdgeRecord[]>({ idempotent: true }),
    records: call<void, readonly EdgeRecord[]>({ idempotent: true }),
  },
});

const table = 'edges-1';
const timeoutMs = 2000;
/** Time after the start of a node in which it declares no edge lost, because edges could not reach a stopped hub. */
const startGraceMs = 30_000;
/** How long an edge still counts as catching up after its last status. Rules wait that long for it to return. */
const catchUpWaitMs = 600_000;
/** How long the record of a removed edge is kept, so that a node that was down does not bring the edge back. */
const removedKeepMs = 30 * 86_400_000;

/** Whether this node has stored a list of edges in an earlier run. */
export function hasStoredEdges({ storage }: FeatureHost): boolean {
  return (storage?.state.table(table).size ?? 0) > 0;
}

/**
 * The list of a hub's edges, which every node with accounts stores in a `GossipedMap`. An edge enters it with its first
 * connection, and leaves it with its account.
 *
 * The node that has an edge's live link sets it to `connected`, and to `away` when the link ends. The first node by
 * name, the *coordinator*, makes the changes that need no link: `away` if the link's node is gone, `lost` after the
 * edge's `awayMax`, and `removed`. It also reports the lost edges, so that each is reported once. Whoever changes a state
 * publishes it on the bus.
 *
 * Records are written only when a state, setting or deadline changes. The figures of a connected edge are fetched from
 * its node. After a partition, a record can deny a link that exists. That link's node then corrects it in the next round.
 */
export class EdgeDirectory {
  readonly #host: FeatureHost<{ readonly access: Access }>;
  readonly #records = new Map<string, EdgeRecord>();
  /** The newest link of each edge on this node. */
  readonly #links = new Map<string, Link>();
  readonly #map: GossipedMap<EdgeRecord>;
  readonly #metrics: CounterMetrics;
  readonly #removeCheck: Unlisten;
  readonly #startedMs: number;

  constructor(host: FeatureHost<{ readonly access: Access }>) {
    const { rpc } = host.clusterParts;
    this.#host = host;
    this.#startedMs = host.parts.clock.now();
    // The directory starts before the node runs, when `host.rpc` would still throw.
    const self = { name: host.name, rpc, parts: host.parts };
    this.#map = new GossipedMap<EdgeRecord>(self, {
      table,
      peers: { service: edgesContract.name, method: 'merge' },
      logLines: {
        notStored: 'the list of edges was not stored; free up space in the data directory',
        notCompared: 'the edges of another node were not compared; a later round retries',
      },
      needsDisk: false,
      parse: (json) => JSON.parse(json),
      keyOf: ({ edge }) => edge,
      merge: (record) => this.#merge(record),
      sweep: () => this.#sweep(),
      send: (node, record) => rpc.client(edgesContract).merge([record], { node, timeoutMs }),
      compare: (node) => this.#compare(node),
      isIdle: () => this.#records.size === 0,
      onChange: () => undefined,
      onRound: () => this.#checkAll(),
    });
    this.#map.load();
    host.clusterParts.plainLinks.findEdgeRelease = (edge) => {
      const record = this.#records.get(edge);
      return record?.state === 'removed' ? undefined : record?.release;
    };
    rpc.register(
      edgesContract,
      {
        list: () => this.#list(),
        catchingUp: () => this.#listCatchingUp(),
        connected: () => [...this.#links.values()].flatMap((link) => this.#findWithFigures(link) ?? []),
        digest: () => this.#digest(),
        merge: (records) => this.#map.mergeEntries(records),
        records: () => [...this.#records.values()],
      },
      { id: 'node' },
    );
    void this.#map.start();
    this.#removeCheck = healthOf(host).addCheck(() => this.#findLost(), 'edge');
    this.#metrics = new CounterMetrics(host.parts, () =>
      [...this.#records.values()].map(({ edge, state }) =>
        edgeMetrics.missing.reading(Number(state === 'lost'), { edge }),
      ),
    );
  }

  stop(): void {
    this.#map.stop();
    this.#removeCheck();
    this.#metrics.stop();
  }

  /** Records that an edge has opened its live link on this node. */
  connect(edge: string): EdgeConnection {
    const link: Link = { edge, status: undefined, lastSeenMs: this.#nowMs, devices: 0 };
    this.#links.set(edge, link);
    this.#claim(link);
    const findOwn = (): EdgeRecord | undefined =>
      this.#links.get(edge) === link && this.#records.get(edge)?.node === this.#host.name
        ? this.#findWithFigures(link)
        : undefined;
    return {
      setStatus: ({ isCatchingUp, ...reported }) => {
        // Whole minutes keep each status from causing a write.
        const deadlineMs = Math.ceil((this.#nowMs + catchUpWaitMs) / 60_000) * 60_000;
        const status = { ...reported, catchUpDeadlineMs: isCatchingUp ? deadlineMs : 0 };
        const before = this.#records.get(edge);
        link.status = status;
        const record = findOwn();
        const hasChanged = (['release', 'awayMaxMs', 'catchUpDeadlineMs'] as const).some(
          (name) => before?.[name] !== status[name],
        );
        if (record !== undefined && hasChanged) this.#write(record);
      },
      close: () => {
        const record = findOwn();
        if (this.#links.get(edge) === link) this.#links.delete(edge);
        if (record?.state === 'connected') this.#change(record, 'away');
      },
    };
  }

  get #nowMs(): number {
    return Math.floor(this.#host.parts.clock.wallMs());
  }

  /** Whether this node has all its accounts, which can be resources, and the rules that must learn of a removal. */
  get #hasStarted(): boolean {
    return this.#host.state === 'running' && this.#host.startup.parts().every(({ state }) => state === 'ready');
  }

  /** Records an edge as connected to this node. Its earlier settings hold until it sends its status. */
  #claim(link: Link): void {
    const { edge } = link;
    const nowMs = this.#nowMs;
    const known = this.#records.get(edge) ?? { awayMaxMs: defaultAwayMaxMs, devices: 0, state: 'away', sinceMs: 0 };
    const record = { ...known, ...link.status, edge, node: this.#host.name, lastSeenMs: nowMs, version: 0 };
    if (record.state === 'connected') this.#write(record);
    else this.#change(record, 'connected');
  }

  #findWithFigures(link: Link): EdgeRecord | undefined {
    const record = this.#records.get(link.edge);
    link.devices = countEdgeDevices(this.#host, link.edge) ?? link.devices;
    for (const { quietMs } of this.#host.clusterParts.links.connectionsOf(link.edge)) {
      link.lastSeenMs = Math.max(link.lastSeenMs, this.#nowMs - Math.round(quietMs));
    }
    return record && { ...record, ...link.status, lastSeenMs: link.lastSeenMs, devices: link.devices };
  }

  #checkAll(): void {
    const { name: self, parts } = this.#host;
    const nodes = this.#listNodes();
    const mayDecide = nodes[0] === self && parts.clock.now() - this.#startedMs >= startGraceMs;
    for (const record of this.#records.values()) {
      const { edge, state, node } = record;
      const link = this.#links.get(edge);
      if (link !== undefined) {
        // Keeps the figures up to date for the end of the link.
        this.#findWithFigures(link);
        if (state !== 'connected') this.#claim(link);
      } else if (state === 'connected') {
        const hasNoLink = node === self || (mayDecide && !nodes.includes(node));
        if (hasNoLink) this.#change({ ...record, lastSeenMs: this.#nowMs }, 'away');
      } else if (nodes[0] === self && state !== 'removed') this.#checkAbsent(record, mayDecide);
    }
  }

  #checkAbsent(record: EdgeRecord, isGraceOver: boolean): void {
    const { edge, state, lastSeenMs, awayMaxMs } = record;
    if (!this.#host.options.access.accounts.has(edge)) {
      if (isGraceOver || this.#hasStarted) this.#change(record, 'removed');
    } else if (isGraceOver && state === 'away' && this.#nowMs - lastSeenMs > awayMaxMs) this.#change(record, 'lost');
  }

  #change(before: EdgeRecord, state: EdgeRecord['state']): void {
    const host = this.#host;
    const record = this.#write({ ...before, state, sinceMs: this.#nowMs });
    const [topic, event] = [edgeStateTopic(record.edge), toStateEvent(record)];
    // The edges of a stopping node move to another one, which publishes their state.
    if (host.state === 'stopping' || host.state === 'stopped') return;
    const sinks = nodeSinksOf(host);
    if (sinks.isDurable) sinks.keepOutput(topic, event, { id: `${host.name} ${record.version}` });
    else host.clusterParts.bus.publish(topic, event);
  }

  #write(changed: EdgeRecord): EdgeRecord {
    const version = Math.max(this.#nowMs, (this.#records.get(changed.edge)?.version ?? 0) + 1);
    const record = { ...changed, version };
    outsideCalls(() => this.#map.broadcast(record)).catch((error: unknown) =>
      this.#host.parts.logger.debug('the state of an edge is not shared; a later round does that', { error }),
    );
    return record;
  }

  #merge(record: EdgeRecord): boolean {
    const known = this.#records.get(record.edge);
    if (this.#isExpired(record)) return false;
    if (known !== undefined && (record.version - known.version || hashOf(record) - hashOf(known)) <= 0) return false;
    this.#records.set(record.edge, record);
    return true;
  }

  #isExpired({ state, sinceMs }: EdgeRecord): boolean {
    return state === 'removed' && this.#nowMs - sinceMs > removedKeepMs;
  }

  #sweep(): readonly string[] {
    const expired = [...this.#records.values()].filter((record) => this.#isExpired(record)).map(({ edge }) => edge);
    for (const edge of expired) this.#records.delete(edge);
    return expired;
  }

  #digest(): number {
    return [...this.#records.values()].reduce((digest, record) => digest ^ hashOf(record), 0);
  }

  async #compare(node: string): Promise<void> {
    const [peer, options] = [this.#host.clusterParts.rpc.client(edgesContract), { node, timeoutMs }];
    if ((await peer.digest(undefined, options)) === this.#digest()) return;
    await this.#map.mergeEntries(await peer.records(undefined, options));
    await peer.merge([...this.#records.values()], options);
  }

  async #list(): Promise<readonly EdgeInfo[]> {
    const responses = await this.#host.clusterParts.rpc.callAll(edgesContract, 'connected', undefined, { timeoutMs });
    const records = new Map(this.#records);
    for (const response of responses) {
      // An edge whose node does not respond is listed with its stored figures.
      for (const record of response.kind === 'value' ? response.value : []) {
        if (record.node === response.node) records.set(record.edge, record);
      }
    }
    return [...records.values()]
      .flatMap(({ version: _version, catchUpDeadlineMs: _deadlineMs, state, ...info }) =>
        state === 'removed' ? [] : Object.assign(info, { state }),
      )
      .toSorted((left, right) => (left.edge < right.edge ? -1 : 1));
  }

  #listCatchingUp(): readonly string[] {
    const nowMs = this.#nowMs;
    return [...this.#records.values()].flatMap(({ edge, catchUpDeadlineMs = 0 }) =>
      catchUpDeadlineMs > nowMs ? [edge] : [],
    );
  }

  /** The nodes that have a directory, by name. The first is the coordinator. */
  #listNodes(): readonly string[] {
    return this.#host.clusterParts.rpc
      .instances(edgesContract)
      .map(({ node }) => node)
      .toSorted();
  }

  #findLost(): readonly Concern[] {
    if (this.#records.size === 0 || this.#listNodes()[0] !== this.#host.name) return [];
    return [...this.#records.values()]
      .filter(({ state }) => state === 'lost')
      .map(({ edge, lastSeenMs }) => ({
        kind: 'stopped',
        subject: `link to edge ${edge}`,
        message: `The edge has not been connected since ${timeToText(lastSeenMs)}, so its reports and alarms do not arrive. It may still be running.`,
        remedy:
          'Check the site and its line. If the edge is meant to be away that long, raise edge.awayMax there. If it is gone for good, delete its account.',
      }));
  }
}

function hashOf({ edge, version, state, node }: EdgeRecord): number {
  return hashText(`${edge} ${version} ${state} ${node}`);
}
