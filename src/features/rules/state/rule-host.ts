/**
 * The interfaces through which a rule uses the rest of its node: the cluster, the device directory, tables and maps.
 * Most members are optional, so that a rule also runs without a node, as in a dry run. A *cluster-wide* name includes
 * the tenant, if there is one.
 */
import type { DeviceInfo } from '../../devices/api.ts';
import type { OrderedValues } from '../../devices/api/machine/report-order.ts';
import type { RuleMessage } from '../api.ts';
import type { HistoryNotes } from '../../devices/api/history-notes.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { NodeHealth } from '../../../host/node-health.ts';
import type { Codec } from '../../../io/codec/api.ts';
import type { Placement } from '../../../state/placement/api.ts';
import type { LocalMap } from '../../shared/api.ts';
import type { FindModel } from '../check/model-check.ts';
import type { AttributesLease } from '../attributes/device-cache.ts';
import type { DeadLetterStore } from '../failures/dead-letter.ts';
import type { MuteTable } from '../mutes/mute-table.ts';
import type { QueueHost } from '../receivers/stored-queue.ts';
import type { TenantQuota } from '../quota/tenant-quota.ts';
import type { ChangeQueryResult } from './change-queries.ts';
import type { RunningRules } from '../../../host/running-rules.ts';
import type { Uptime } from '../../devices/api/uptime.ts';
import type { RetainedRecords } from '../../../state/placement/api/retained-records.ts';

/** The services that a node provides to rules that have state, or that join other data through `with`. */
export interface RuleHost {
  readonly codec: Codec;
  /** Heap limit of the process, from which `heapToCapacity` derives the memory limits of a rule. */
  readonly heapLimitBytes?: number;
  /** Provides access to the other nodes. If undefined, the state is local to this process. */
  cluster?(): Promise<RuleCluster>;
  /**
   * Opens a CSV file that the rule file `ruleFile` refers to. `keyName` may name its key column. Rejects with
   * `invalid-options`.
   */
  openTable(name: string, ruleFile: string, onChange: () => void, keyName?: string): Promise<RuleTable>;
  openMap(name: string): Promise<Pick<LocalMap, 'get' | 'close'>>;
  /** Queries the directory for removed devices. If undefined, a rule learns of removals only from their events. */
  readonly findRemovals?: FindRemovals;
  /** Provides device attributes, for rules that read the device of an event. `quota` is set for a tenant's rule. */
  openAttributes?(quota: TenantQuota | undefined): AttributesLease;
  /**
   * Yields the current state of the topics that match the patterns: device states, latest values and retained messages.
   * If undefined, a rule starts empty.
   */
  readonly eachPresent?: (patterns: readonly string[]) => AsyncIterable<PresentTopic>;
  /** Lists the edges that still have to deliver the reports of an outage. */
  readonly listEdgesCatchingUp?: () => Promise<readonly string[]>;
  /**
   * Returns the reports that make up the latest values of a device, newest first. `device` is the cluster-wide name.
   */
  readonly readReports?: (device: string) => Promise<readonly PresentEvent[]>;
  /**
   * Tracks the uptime of the cluster, so that a device does not count as silent while it had no cluster to report to.
   * If undefined, the timers of alarms ignore downtime.
   */
  readonly openUptime?: (() => Uptime) | undefined;
  /** Lists devices and follows their changes. Only a rule with `total`, which aggregates across devices, needs it. */
  readonly devices?: DeviceFeed;
  /** Finds the model of a product by its cluster-wide name, for the titles and units in the reason of an alarm. */
  readonly findModel?: FindModel | undefined;
  /** Writes alarm changes to the device history. If undefined, they are not recorded. */
  readonly history?: HistoryNotes;
  /** Writes to the log of a device. `device` is the cluster-wide name. */
  readonly logAtDevice?: (device: string, text: string) => void;
  /**
   * The message queues of the node. If undefined, a rule has no receivers, and the messages of `notify` are queued in
   * this process.
   */
  readonly queues?: QueueHost;
  /** Returns the dead-letter stream of a rule. If undefined, a failed action is neither retried by default nor kept. */
  readonly deadLettersOf?: (rule: string) => DeadLetterStore;
  /** Announces the rule to edge links, which find out whether their other side runs it too. */
  readonly runningRules?: Pick<RunningRules, 'announce'>;
  /** The health warnings of the node. If undefined, a rule that fails or runs out of capacity only logs that. */
  readonly health?: Pick<NodeHealth, 'raise' | 'addCheck'>;
}

/** Provides the devices whose reports match topic patterns. Device names are cluster-wide. */
export interface DeviceFeed {
  /**
   * Subscribes to changes in the directory. `onPossibleGap` is called when changes may have been missed. `ready`
   * resolves when all nodes know the subscription, and never rejects.
   */
  follow(
    patterns: readonly string[],
    onChange: (device: ListedDevice) => void,
    onPossibleGap: (cause: 'loss' | 'members') => void,
  ): { readonly ready: Promise<unknown>; stop(): void };
  /** Yields the matching devices in pages. */
  list(patterns: readonly string[]): AsyncIterable<readonly ListedDevice[]>;
  read(device: string): Promise<OrderedValues>;
}

/** A device in the directory. */
export type ListedDevice = Pick<DeviceInfo, 'device' | 'labels'>;

/** A topic whose latest value the cluster may know. */
export interface PresentTopic {
  readonly topic: string;
  /** When the state began. Set only for the state of a device. */
  readonly sinceMs?: number;
  /** True if the device has lost its node, and may be about to reconnect. */
  readonly mayReconnect?: boolean;
  /** Set only for the reports of a device that is online. */
  readonly connection?: PresentConnection | undefined;
  read(): Promise<PresentValue>;
}

/** The latest value of a topic. */
export interface PresentValue {
  /** The value, or `undefined` if it is unknown. */
  readonly whole: unknown;
  /** The events that it is merged from, newest first. */
  readonly parts: readonly PresentEvent[];
  /** The edge from which this hub has fetched a part. The report of that part may still be in the edge's outbox. */
  readonly fetchedFrom?: string | undefined;
}

/** Where a device is online, and since when. */
export interface PresentConnection {
  readonly node: string;
  readonly sinceMs: number;
  /** Returns the labels and settings of the device as a rule reads them. It needs no call to the directory. */
  readEntry(): NonNullable<RuleMessage['facts']>;
}

/** An event from before the rule started. */
export type PresentEvent = Pick<RuleMessage, 'value' | 'headers'>;

/**
 * Returns for each device the wall-clock time of its removal from the directory, or `undefined` if no removal is known.
 */
export type FindRemovals = (
  devices: readonly { readonly product: string; readonly id: string }[],
) => Promise<readonly (number | undefined)[]>;

/**
 * The interface to the other nodes that run rules. A rule keeps one state per *key*, such as a device. Keys are grouped
 * into *slots*, and `placement` assigns each slot to an owner node and replicates its records.
 */
export interface RuleCluster {
  /** The states of earlier versions of rules, which are retained for a rollback. Undefined without a data directory. */
  readonly retainedRecords?: RetainedRecords | undefined;
  readonly placement: Pick<Placement, 'join' | 'call'>;
  /** Number of slots of each rule. */
  readonly slots: number;
  /** The id of this node's clock. */
  readonly clockId: number;
  /** Returns how many milliseconds this node's clock is ahead of another clock, or 0 if that is unknown. */
  aheadOf(clockId: number): number;
  /** Sends and serves change queries. If undefined, every event is forwarded to the owner of its key. */
  readonly changeQueries?: RuleQueries;
  /** The mutes of the cluster. If undefined, no alarm is muted. */
  readonly mutes?: Pick<MuteTable, 'finderFor'>;
}

/**
 * The transport of change queries. With such a query, a node checks at the owner of a key whether events would change
 * its state, before it forwards them. `role` is the name of the rule in placement.
 */
export interface RuleQueries {
  serve(role: string, respond: (events: Uint8Array) => ChangeQueryResult): Unlisten;
  /** Returns `undefined` if the key has no owner, or its owner does not serve queries at present. */
  findOwner(role: string, key: string): string | undefined;
  /** Sends a query to an owner. Never rejects: if there is no response in time, the result is empty. */
  query(owner: string, role: string, events: Uint8Array): Promise<ChangeQueryResult>;
}

/** A table of rows, indexed by key. */
export interface RuleTable {
  rows(): ReadonlyMap<string, unknown>;
  close(): void;
}
