import type { DeviceInfo } from '../../devices/api.js';
import type { OrderedValues } from '../../devices/api/machine/report-order.js';
import type { RuleMessage } from '../api.js';
import type { HistoryNotes } from '../../devices/api/history-notes.js';
import type { Unlisten } from '../../../base/listeners.js';
import type { Concerns } from '../../../host/concerns.js';
import type { Codec } from '../../../io/codec/api.js';
import type { Placement } from '../../../state/placement/api.js';
import type { LocalMap } from '../../shared/api.js';
import type { FindModel } from '../check/model-check.js';
import type { FactsLease } from '../facts/device-cache.js';
import type { MuteTable } from '../mutes/mute-table.js';
import type { QueueHost } from '../receivers/stored-queue.js';
import type { TenantQuota } from '../quota/tenant-quota.js';
import type { ChangeAnswer } from './change-questions.js';
import type { Uptime } from '../../devices/api/uptime.js';
import type { SparedRecords } from '../../../state/placement/api/spared-records.js';

/** What rules with state or with `with` take from their node. */
export interface RuleHost {
  readonly codec: Codec;
  /** See `heapToCapacity`. */
  readonly heapLimitBytes?: number;
  /** Without it the state stays in this process. */
  cluster?(): Promise<RuleCluster>;
  /** Opens a CSV file that `ruleFile` names. `keyName` may name its key column. Rejects with `invalid-options`. */
  openTable(name: string, ruleFile: string, onChange: () => void, keyName?: string): Promise<RuleTable>;
  openMap(name: string): Promise<Pick<LocalMap, 'get' | 'close'>>;
  /** Without it a rule learns of removed devices only by their events. */
  readonly findRemovals?: FindRemovals;
  /** Only rules that read the device of an event need it. `quota` is that of a tenant. */
  openFacts?(quota: TenantQuota | undefined): FactsLease;
  /** What the cluster knows of the topics of these patterns: states of devices, latest values and retained messages. Without it a rule begins empty. */
  readonly eachPresent?: (patterns: readonly string[]) => AsyncIterable<PresentTopic>;
  /** The reports that the latest values of a device come from, the newest first. It takes the name in the cluster. */
  readonly readReports?: (device: string) => Promise<readonly PresentEvent[]>;
  /** Without it the downtime of the cluster counts against devices. */
  readonly openUptime?: (() => Uptime) | undefined;
  /** Only rules with a total need it. */
  readonly devices?: DeviceFeed;
  /** Gives the reasons of alarms their titles and units. It takes the name in the cluster. */
  readonly findModel?: FindModel | undefined;
  /** Without it no history learns of alarms. */
  readonly notes?: HistoryNotes;
  /** Writes into the log of a device, which is given by its name in the cluster. */
  readonly logAtDevice?: (device: string, text: string) => void;
  /** Without it a rule has no receivers, and the messages of `notify` wait in this process. */
  readonly queues?: QueueHost;
  /** Without it a full rule only logs. */
  readonly concerns?: Pick<Concerns, 'raise' | 'addCheck'>;
}

/** The devices whose reports match some patterns. Their names are those of the cluster. */
export interface DeviceFeed {
  /** Tells of changes in the directory. `onDoubt`: some may have been missed. `ready` resolves when all nodes tell, and never rejects. */
  follow(
    patterns: readonly string[],
    onChange: (device: ListedDevice) => void,
    onDoubt: (cause: 'loss' | 'members') => void,
  ): { readonly ready: Promise<unknown>; stop(): void };
  /** In pages. */
  list(patterns: readonly string[]): AsyncIterable<readonly ListedDevice[]>;
  read(device: string): Promise<OrderedValues>;
}

/** A device that the directory has. */
export type ListedDevice = Pick<DeviceInfo, 'device' | 'labels'>;

/** A topic whose last value the cluster may know. */
export interface PresentTopic {
  readonly topic: string;
  /** Only for the state of a device: when it began. */
  readonly sinceMs?: number;
  /** The device has lost its node, and may be about to connect again. */
  readonly mayReturn?: boolean;
  /** `whole` is `undefined` if nothing is known. `parts` are the events that it is made of, the newest first. */
  read(): Promise<{ readonly whole: unknown; readonly parts: readonly PresentEvent[] }>;
}

/** An event from before a rule. */
export type PresentEvent = Pick<RuleMessage, 'value' | 'headers'>;

/** For each device the wall time of its removal from the directory, if it is known as removed. */
export type FindRemovals = (
  devices: readonly { readonly product: string; readonly id: string }[],
) => Promise<readonly (number | undefined)[]>;

/** The other nodes that run rules. */
export interface RuleCluster {
  /** Missing without a data folder. */
  readonly spared?: SparedRecords | undefined;
  readonly placement: Pick<Placement, 'join' | 'call'>;
  /** Slots of each rule. */
  readonly slots: number;
  /** The id of this node's clock. */
  readonly clockId: number;
  /** By how many milliseconds this node's clock is ahead of another one; 0 if that is unknown. */
  aheadOf(clockId: number): number;
  /** True while a node with rules does not know held events. */
  hasOldNodes?(): boolean;
  /** Without it each event is forwarded to the owner of its key. */
  readonly questions?: RuleQuestions;
  /** Without it no alarm is muted. */
  readonly mutes?: Pick<MuteTable, 'finderFor'>;
}

/** How the nodes of a rule ask each other whether events change anything. */
export interface RuleQuestions {
  serve(role: string, answer: (events: Uint8Array) => ChangeAnswer): Unlisten;
  /** `undefined` without an owner, and for one of an earlier release. */
  findOwner(role: string, key: string): string | undefined;
  /** See `ChangeQuestionsDeps.ask`. */
  ask(owner: string, role: string, events: Uint8Array): Promise<ChangeAnswer>;
}

/** Rows by their key. */
export interface RuleTable {
  rows(): ReadonlyMap<string, unknown>;
  close(): void;
}
