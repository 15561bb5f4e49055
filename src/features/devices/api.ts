/**
 * The types of `node.devices`, the API of the device directory. For each device, the directory has its _entry_ (what an
 * operator has registered, such as labels, settings and secrets), its online state and its latest values.
 *
 * The last types, from `ChildCheck` on, are the internal interface between a gateway and the device host. The gateway
 * decodes the messages of the devices that are connected to a node. The device host is the directory's side on that
 * node: it admits those devices, reports their state and values, and hands them their commands.
 */
import type { ReportOrder } from './api/machine/report-order.ts';
import type { CancelToken } from '../../base/cancel.ts';
import type { Authenticate, DeviceRef, DeviceState } from './api/device.ts';
import type { ProductSessions } from './api/product-session.ts';
import type { SecretRotations } from './api/rotations.ts';
import type {
  DeviceCommandOptions,
  DeviceExportFilter,
  DeviceFilter,
  DeviceHistoryOptions,
  DeviceQuery,
  DeviceRemoveOptions,
  DeviceWaitOptions,
} from './api/device-options.ts';
import type {
  CommandsOf,
  GivenValues,
  OutputOf,
  MembersOf,
  ProductDescription,
  ProductMembers,
  PropertyValues,
  ValueArguments,
  Writable,
} from './api/product-contract.ts';
import type { WantOptions, WantedState } from './api/desired-state.ts';

export type { WantOptions, WantedState } from './api/desired-state.ts';
export type {
  DeviceCommandOptions,
  DeviceExportFilter,
  DeviceFilter,
  DeviceHistoryOptions,
  DeviceQuery,
  DeviceWaitOptions,
} from './api/device-options.ts';

/**
 * The devices of the whole cluster. A device is named `product/id`, or by both parts. A wrong name gives
 * `invalid-value`.
 */
export interface Devices extends SecretRotations, ProductSessions {
  /** The devices of one product, with the types of its contract. */
  of<Contract extends ProductDescription>(product: Contract): ProductDevices<Contract>;
  /** State and directory entry. A device that nobody has seen is `unknown`. */
  get(device: DeviceName): Promise<DeviceInfo>;
  /** One page of devices, sorted by name across all pages. */
  list(query?: DeviceQuery): Promise<DevicePage>;
  /** How many devices are in each state. */
  count(filter?: DeviceFilter): Promise<Readonly<Record<DeviceState, number>>>;
  /**
   * Yields the current states, then each change. It never yields the same state of a device twice in a row. A slow
   * reader gets only the newest states.
   */
  watch(options?: DeviceFilter & DeviceWaitOptions): AsyncIterable<DeviceStatus>;
  /** Adds a device to the directory, or changes the given fields of its entry. */
  put(device: DeviceName, entry?: DeviceEntry): Promise<'added' | 'changed' | 'unchanged'>;
  /** A dry run of `put`: returns what it would do, or rejects as it would. Changes nothing. */
  tryPut(device: DeviceName, entry?: DeviceEntry): Promise<DevicePutTrial>;
  /**
   * The entries of all matching devices, in the form that `put` takes, sorted by name. Secrets and devices without an
   * entry are omitted.
   */
  export(filter?: DeviceExportFilter): AsyncIterable<ExportedDevice>;
  /**
   * Removes a device and disconnects it. With `history`, also deletes its data in `node.history`. Returns false if it
   * was not known.
   */
  remove(device: DeviceName, options?: DeviceRemoveOptions): Promise<boolean>;
  /** Disconnects a device. Returns false if it was not online. */
  kick(device: DeviceName): Promise<boolean>;
  /**
   * Sends a command; do not change its input until it has ended. If it fails, `details.reason` of the error is a
   * `DeviceCommandFailure`.
   */
  command(
    device: DeviceName,
    name: string,
    input?: unknown,
    options?: DeviceCommandOptions,
  ): Promise<DeviceCommandResult>;
  /** Sends a command to all matching devices, as the caller reads the outcomes, one per device. */
  commandAll(
    filter: DeviceFilter,
    name: string,
    input?: unknown,
    options?: DeviceCommandOptions,
  ): AsyncIterable<DeviceCommandOutcome & { readonly device: string }>;
  /** Waits for the result of a queued (`kept`) command, on any node. Rejects like `command`. */
  result(device: DeviceName, id: string, options?: DeviceWaitOptions): Promise<DeviceCommandResult>;
  /**
   * Cancels a queued (`kept`) command. Returns true if it will never be sent. If it is being sent at this moment, the
   * call waits for the end of that attempt.
   */
  cancel(device: DeviceName, id: string, options?: DeviceWaitOptions): Promise<boolean>;
  /** The last value of each property. */
  read(device: DeviceName): Promise<DeviceValues>;
  /** Earlier reports, oldest first. Rejects with `not-found` if nothing records them. */
  history(device: DeviceName, options?: DeviceHistoryOptions): Promise<readonly DevicePoint[]>;
  /** The last connects, refusals, unreadable and dropped messages, commands and failures of rules, oldest first. */
  log(device: DeviceName): Promise<readonly DeviceLogEntry[]>;
  /**
   * Sets the desired values of devices. `target` is `product/id`, `product/*` or `label=value`. Only the given
   * properties change, and `null` removes one. Do not change `values` until the promise settles. Rejects with
   * `invalid-value` if the model refuses a value, and with `not-found` for a device that was never seen or added.
   */
  want(target: string, values: Readonly<Record<string, unknown>>, options?: WantOptions): Promise<WantedValues>;
  /**
   * Removes all desired values of a target. The devices keep their current values. Returns false if there were none.
   */
  unwant(target: string): Promise<boolean>;
  /**
   * The desired values of one target, or else of all products and labels. `get` returns the resulting values for a
   * device.
   */
  wanted(target?: string): Promise<readonly WantedValues[]>;
  /**
   * A hook for listeners. The user name is `product/id`, and the password is the device's secret `password`. With
   * `isToken`, the password is its secret `accessToken`.
   */
  readonly authenticate: Authenticate;
}

/** The methods that the directory itself implements. */
export type DirectoryMethods = Omit<Devices, 'of' | 'connect' | 'respond'>;

/**
 * The methods of `Devices` whose values a contract types. They take the id of a device without its product. Stored
 * values that do not fit the contract are omitted.
 */
export interface ProductDevices<
  Contract extends ProductDescription,
  Members extends ProductMembers = MembersOf<Contract>,
> {
  /**
   * Sends a command, and waits for the reply. If that does not fit the contract, it rejects with `invalid-value`, and the
   * `details` have the reason `unknown-answer` and the `output`.
   */
  command<Name extends keyof CommandsOf<Members> & string>(
    id: string,
    name: Name,
    ...rest: ValueArguments<
      CommandsOf<Members>[Name],
      'input',
      Omit<DeviceCommandOptions, 'wait' | 'ifOffline'> & NoMode
    >
  ): Promise<{ readonly status: 'replied'; readonly output: OutputOf<CommandsOf<Members>[Name]> }>;
  /** Sends a command that may end without a reply, because of `wait` or `ifOffline`. */
  command<Name extends keyof CommandsOf<Members> & string>(
    id: string,
    name: Name,
    ...rest: ValueArguments<CommandsOf<Members>[Name], 'input', DeviceCommandOptions>
  ): Promise<DeviceCommandResult<OutputOf<CommandsOf<Members>[Name]>>>;
  /** Sends a command to all matching devices. A reply that does not fit the contract fails as `unknown-answer`. */
  commandAll<Name extends keyof CommandsOf<Members> & string>(
    filter: Omit<DeviceFilter, 'product'>,
    name: Name,
    ...rest: ValueArguments<CommandsOf<Members>[Name], 'input', DeviceCommandOptions>
  ): AsyncIterable<DeviceCommandOutcome<OutputOf<CommandsOf<Members>[Name]>> & { readonly device: string }>;
  /** Waits for the result of the queued command `commandId`, which was sent as `name`. Rejects like `command`. */
  result<Name extends keyof CommandsOf<Members> & string>(
    id: string,
    name: Name,
    commandId: string,
    options?: DeviceWaitOptions,
  ): Promise<DeviceCommandResult<OutputOf<CommandsOf<Members>[Name]>>>;
  /** The last value of each property, and when it arrived. */
  read(id: string): Promise<{
    readonly properties: PropertyValues<Members['properties']>;
    readonly timesMs: { readonly [Name in keyof Members['properties']]?: number };
  }>;
  /** State, directory entry and desired state. */
  get(id: string): Promise<
    Omit<DeviceInfo, 'settings' | 'wanted'> & {
      readonly settings?: PropertyValues<Members['settings']>;
      readonly wanted?: Omit<DeviceWanted, 'values'> & {
        readonly values: PropertyValues<Writable<Members['properties']>>;
      };
    }
  >;
  /** Adds a device to the directory, or changes the given fields of its entry. An empty string removes a setting. */
  put(
    id: string,
    entry?: Omit<DeviceEntry, 'settings'> & { readonly settings?: GivenValues<Members['settings'], ''> },
  ): Promise<'added' | 'changed' | 'unchanged'>;
  /** Sets desired values of a device, or with the id `*` of the whole product. `null` removes one. */
  want(
    id: string,
    values: GivenValues<Writable<Members['properties']>, null>,
    options?: WantOptions,
  ): Promise<WantedValues>;
}

type NoMode = { readonly wait?: never; readonly ifOffline?: never };

/** `product/id`, or both parts. */
export type DeviceName = string | DeviceRef;

export type { DeviceState } from './api/device.ts';

/** The state of a device. */
export interface DeviceStatus {
  /** `product/id`. */
  readonly device: string;
  readonly state: DeviceState;
  /** When this state began, in milliseconds since 1970. */
  readonly sinceMs?: number;
  /** The node to which the device is connected, or was last connected. */
  readonly node?: string;
  /** Why it is not online, such as `left`, `lost` or `node-lost`. */
  readonly reason?: string;
  /** The device that carries its messages. */
  readonly via?: string;
  /** The edge, a remote node or cluster, through which the device is connected. */
  readonly edge?: string;
}

/** The stored details of a device in the directory; 16 KiB at most. */
export interface DeviceEntry {
  /** `product/id` of the device that it sits behind; empty for none. */
  readonly parent?: string;
  /** A name for people; empty for none. It is stored as the label `name`, so an export has it among the labels. */
  readonly displayName?: string;
  readonly labels?: Readonly<Record<string, string>>;
  /** If the product declares settings, `put` converts strings to their types, and refuses what does not fit. */
  readonly settings?: Readonly<Record<string, unknown>>;
  /** The device's secrets. Only logins read them. */
  readonly secrets?: Readonly<Record<string, string>>;
  /** A disabled device cannot log in. */
  readonly disabled?: boolean;
}

/** State and entry of a device, without its secrets. */
export interface DeviceInfo extends DeviceStatus, Omit<DeviceEntry, 'secrets'> {
  /** Whether the device has an entry in the directory. */
  readonly registered: boolean;
  readonly secretNames?: readonly string[];
  /** The last refusal of its login, its messages or its children, for one hour. Its log has the earlier ones. */
  readonly refused?: { readonly timeMs: number; readonly why: string };
  /** Commands that are queued for the device. */
  readonly kept?: readonly { readonly id: string; readonly name: string; readonly untilMs: number }[];
  /**
   * The desired state, if the device has desired values. When its `version` or `state` changes, an event is published
   * on `/device-state/{product}/{device}`.
   */
  readonly wanted?: DeviceWanted;
}

/** The desired state of one device: its own desired values, merged with those of its labels and its product. */
export interface DeviceWanted {
  /** Grows when the values change. */
  readonly version: number;
  readonly values: Readonly<Record<string, unknown>>;
  readonly state: WantedState;
  /** The reason of `refused`. */
  readonly why?: string;
}

/** The desired values that were set for one device, product or label. */
export interface WantedValues {
  readonly target: string;
  readonly values: Readonly<Record<string, unknown>>;
  /** The options of the properties that have any. */
  readonly options?: Readonly<Record<string, WantOptions>>;
  /** When it last changed, in milliseconds since 1970. */
  readonly changedMs: number;
  /**
   * The given properties that no model has. Set only by `want` for a label. Only devices whose product lists no
   * properties get them.
   */
  readonly unlisted?: readonly string[];
}

/** A page of devices. The last one has no `next`. */
export interface DevicePage {
  readonly devices: readonly DeviceInfo[];
  readonly next?: string;
}

/** A device and its entry without secrets, as `put` takes them. */
export interface ExportedDevice {
  /** `product/id`. */
  readonly device: string;
  readonly entry: Omit<DeviceEntry, 'secrets'>;
}

/** A page of an export. It may be empty. The last one has no `next`. */
export interface ExportedDevices {
  readonly devices: readonly ExportedDevice[];
  readonly next?: string;
}

/** The result of a dry run: what `put` would do. */
export interface DevicePutTrial {
  readonly result: 'added' | 'changed' | 'unchanged';
  /** The fields that would get another value, such as `labels.site` or `secrets.password`. */
  readonly changes: readonly string[];
  /**
   * For a new device of a tenant with a `registeredDevicesMax`: how many devices the quota still allows, including this
   * one.
   */
  readonly room?: number;
}

/** A command that did not fail. */
export type DeviceCommandResult<Output = unknown> =
  | { readonly status: 'replied'; readonly output: Output }
  | { readonly status: 'sent' }
  | { readonly status: 'kept'; readonly id: string };

/**
 * Why a command failed. `refused`: the device refused it. `no-answer`: it was sent, and timed out. `unknown-answer`:
 * the device or its node went away meanwhile, or the reply does not fit the contract, so it may have run. With all other
 * reasons it was not sent.
 */
export type DeviceCommandFailure =
  | 'offline'
  | 'silent'
  | 'refused'
  | 'no-answer'
  | 'unknown-answer'
  | 'unreachable'
  | 'invalid'
  | 'overloaded'
  | 'expired'
  | 'replaced'
  | 'cancelled';

/** The result of a command, or its failure. `output` is the reply of a device that refused it. */
export type DeviceCommandOutcome<Output = unknown> =
  | DeviceCommandResult<Output>
  | {
      readonly status: 'failed';
      readonly reason: DeviceCommandFailure;
      readonly message: string;
      readonly output?: unknown;
    };

/** The valid values of a report, which become the device's latest values. */
export interface ValidatedReport {
  readonly properties: Readonly<Record<string, unknown>>;
  /** The time that readers see. */
  readonly timeMs: number;
  readonly isPartial: boolean;
  /** The position among the device's reports, which decides which of two values is newer. */
  order: ReportOrder | undefined;
}

/** The latest values of a device, and when each one arrived. */
export interface DeviceValues {
  readonly properties: Readonly<Record<string, unknown>>;
  readonly timesMs: Readonly<Record<string, number>>;
}

/** The properties of a device at one time. */
export interface DevicePoint {
  readonly timeMs: number;
  readonly properties: Readonly<Record<string, unknown>>;
}

/** Reads stored reports of one device, oldest first, from `fromMs` to before `toMs`. */
export type ReadDeviceHistory = (
  device: DeviceRef,
  range: { readonly fromMs: number; readonly toMs: number },
) => AsyncIterable<DevicePoint>;

/** Something that happened to a device. */
export interface DeviceLogEntry {
  readonly timeMs: number;
  readonly node: string;
  readonly kind: 'connected' | 'disconnected' | 'refused' | 'unreadable' | 'dropped' | 'command' | 'rule';
  readonly text: string;
}

/**
 * The check that the directory makes before it admits a child, which is a device whose messages are sent by another
 * device, its parent.
 * - `parent`: the child's entry must name that parent.
 * - `entry`: the same, but only if the entry has secrets or names some parent.
 */
export type ChildCheck = 'parent' | 'entry';

/** The directory's decision about a device that connects. */
export type DeviceVerdict = 'admitted' | 'bad-credentials' | 'not-authorized' | 'unavailable';

/** The interface through which the device host reaches one connected device. The gateway implements it. */
export interface DevicePort {
  readonly clientId: string;
  readonly remote: string;
  /** The parent. The device goes offline with it, unless it has `onlineForMs`. */
  readonly via?: DeviceRef | undefined;
  /**
   * How long the device stays online without a connection, for connectionless transports. The product's value takes
   * precedence.
   */
  readonly onlineForMs?: number | undefined;
  /** The topic of the message that brought the device online. Some protocols derive the topic for commands from it. */
  readonly topic?: string | undefined;
  /**
   * True if this connection has not subscribed to commands. If the device connects to another node at about the same
   * time, the connection at that other node is then preferred.
   */
  readonly yieldsToOtherNode?: boolean | undefined;
  /**
   * True if the connection has already ended, and only its queued messages are still being processed.
   * @internal
   */
  readonly hasEnded?: boolean | undefined;
  /** Passes on a reply that a client has sent to another node. */
  answer?(reply: PortReply): void;
  /**
   * Sends a command, and resolves with its output. It MUST reject with:
   * - `unavailable`, `overloaded`, `too-large` or `invalid-value` only if nothing was sent.
   * - `remote` or `rejected` if the device refused.
   * - `link-lost` if the device went away.
   * - `deadline-exceeded` or `cancelled` if time ran out.
   */
  command(command: PortCommand): Promise<unknown>;
  /**
   * Called when the host has taken the device offline on this node and notified the cluster. The gateway MUST forget
   * the device, and after `moved` and `kicked` also disconnect it.
   */
  drop(reason: 'moved' | 'kicked' | 'silent' | 'parent-offline' | 'reported'): void;
}

/** The reply of a device to a command. */
export interface PortReply {
  readonly commandId?: string | undefined;
  readonly success: boolean;
  readonly output: unknown;
  /** True if further parts of the reply follow. */
  readonly more?: boolean | undefined;
}

/** A command on the node that has its device. */
export interface PortCommand {
  readonly name: string;
  readonly input: unknown;
  readonly wait: 'replied' | 'sent';
  readonly cancel: CancelToken;
}

/**
 * A device that is online at this node. The device host implements it, and the gateway reports the device's activity
 * through it.
 */
export interface AttachedDevice {
  /** Records that a message of the device has arrived. */
  markSeen(): void;
  /**
   * Assigns the order of a report or event that arrives now, by which readers decide which of two is newer. `ownMs` is
   * the device's own timestamp.
   */
  nextOrder(ownMs: number | undefined): ReportOrder;
  /** Stores the properties of a report as the latest values. */
  keep(report: ValidatedReport): void;
  /**
   * Stores the properties of a report that may still be refused. Its values are visible meanwhile. The returned
   * function MUST be called with the outcome.
   */
  storeTentatively(report: ValidatedReport): (isAccepted: boolean) => void;
  /**
   * Resolves with true once the latest values would survive a failure of this node. Returns `undefined` without
   * data nodes. With `lingers`, they may wait for a larger batch.
   */
  backUp?(lingers?: boolean): Promise<boolean> | undefined;
  /**
   * Called when the device's connection has ended. With `onlineForMs` it stays online, unless the reason is `reported`
   * (it announced that it is offline).
   */
  close(reason: string): void;
}
