/**
 * The messages of the device directory. Each device has one record, records are divided into slots, and the node to
 * which a slot is assigned is their owner. The node to which a device is connected is its holder. It sends the owner
 * the device's activity (latest values and log) and its claims, which are versioned statements of where the device is
 * and in which state. A session is one connection of a device, and a later one has a higher number.
 */
import type { SortedPage } from '../../../base/collections/sorted-pages.ts';
import type { Claim } from '../machine/presence.ts';
import type { SecretChange } from '../machine/secret-notes.ts';
import type { DeviceEntry, DeviceInfo, DevicePutTrial, DeviceState, DeviceWanted } from '../api.ts';
import type { DesiredSpec, DesiredChange } from '../desired/machine/desired-spec.ts';
import type { Activity } from './activity.ts';
import type { ScopedFilter, ScopedQuery, StateEvent } from './device-info.ts';
import type { DeviceRecord, QueuedCommand } from './device-record.ts';

/** A change of one device, which a node sends to the owner of its record. */
export interface DirectoryUpdate {
  readonly name: string;
  readonly claim: Claim | undefined;
  readonly activity: Activity | undefined;
  /**
   * A time at which the device of these values existed, in microseconds. If the device was removed later, the values
   * are invalid, even if its name is reused. Set only in updates that a backup or a data directory stores.
   */
  readonly since?: number | undefined;
  /** When a node saved the values in its data directory. */
  readonly savedMs?: number | undefined;
}

/**
 * Instructs a holder to end its session of a device, unless its session is newer than `session`. `version` is the
 * newest claim version that the owner knows, which the holder's later claims must exceed.
 */
export interface Eviction {
  readonly name: string;
  readonly session: number;
  readonly version: number;
  readonly reason: 'moved' | 'kicked' | 'removed' | 'reported';
  /**
   * If set, the message evicts nothing. It is a notice for the session with this number, which keeps the device.
   * `session` is then -1, which is older than every session.
   *
   * Values are ordered by the number of the connection through which they arrived. If the record has values with a
   * higher number, all new values of this session would wrongly count as older. `version` is then that number, and the
   * holder must raise its own above it. Otherwise `version` is 0.
   */
  readonly stays?: number;
  /**
   * Set in a notice if the device's log has no `connected` line after its last `node-lost` line. The value is the
   * version of the `node-lost` line plus 999 µs, because events have only millisecond timestamps. The holder must log
   * the connection again, and publish `online` unless it has already published one with a higher version. The owner
   * cannot do that, because the device may have left meanwhile.
   */
  readonly lostVersion?: number;
}

/** Selects the devices of a slot whose names sort after `after`. */
export interface SlotCursor {
  readonly after: string;
}

/** The calls to the owner of a device or of a slot, each as a pair of request and response type. */
export interface OwnerCalls {
  /**
   * Reads a record.
   *
   * To keep the response small, the record has only the outcome of the queued command `outcomeOf`. It has all outcomes
   * if it is otherwise empty. `withWanted` requests the desired state and the last refusal too.
   *
   * `isPartial` means that the owner started without the slot's earlier records, so an empty record does not prove that
   * the device is unknown.
   */
  readonly get: [
    { readonly outcomeOf?: string; readonly withWanted?: true },
    {
      readonly record: DeviceRecord;
      readonly isPartial: boolean;
      /** The desired state, or `null` if there is none. Missing if the owner cannot determine it. */
      readonly wanted?: DeviceWanted | null;
      readonly refused?: DeviceInfo['refused'];
    },
  ];
  /** Changes the desired values of the device. */
  readonly want: [DesiredChange, { readonly wish: DesiredSpec; readonly isChanged: boolean }];
  /**
   * Adds or changes an entry. With `bySelf`, the device is being registered by its own login, and an existing entry
   * stays unchanged.
   */
  readonly put: [{ readonly entry: DeviceEntry; readonly bySelf: boolean }, 'added' | 'changed' | 'unchanged'];
  /** Changes one secret, such as for a rotation or provisioning. */
  readonly secret: [SecretChange, { readonly refusal?: string }];
  /** A dry run of `put`. */
  readonly tryPut: [DeviceEntry, DevicePutTrial];
  readonly remove: [undefined, boolean];
  /** Reports that the device has declared itself offline, at a node that does not hold it. */
  readonly leave: [undefined, void];
  /** Queues a command. */
  readonly keep: [QueuedCommand, undefined];
  /** Cancels the queued command with this id. */
  readonly cancel: [string, void];
  /** Applies updates to the devices of one slot, and returns the sessions that the sender must end. */
  readonly tell: [readonly DirectoryUpdate[], readonly Eviction[]];
  /**
   * Lets a holder check its devices against the records. `holder` is the hash of the node, and `digest` the sum of the
   * version hashes of its devices. If the digest differs, returns the devices that the records assign to this holder,
   * with their version hashes.
   */
  readonly compare: [
    { readonly holder: number; readonly digest: number },
    readonly (readonly [string, number])[] | undefined,
  ];
  readonly list: [SlotCursor & { readonly query: ScopedQuery; readonly limit: number }, readonly DeviceInfo[]];
  readonly count: [ScopedFilter, Record<DeviceState, number>];
  /** Returns a page of states, or none if the slot still has the given digest. */
  readonly states: [
    SlotCursor & { readonly filter: ScopedFilter; readonly digest: number | undefined },
    { readonly digest: number; readonly states?: readonly StateEvent[] },
  ];
}

/**
 * The calls to a node about all slots that it owns. Each response lists these slots, so that the caller can query the
 * others.
 */
export interface NodeCalls {
  readonly list: [
    OwnerCalls['list'][0] & SlotSelection,
    SortedPage<DeviceInfo> & { readonly slots: readonly number[] },
  ];
  readonly count: [
    ScopedFilter & SlotSelection,
    { readonly slots: readonly number[]; readonly counts: readonly (readonly [number, OwnerCalls['count'][1]])[] },
  ];
}

/** Limits a query of a node to some slots. */
export interface SlotSelection {
  readonly slots?: readonly number[];
}

/** Maximum number of states in one response. */
export const statesPerPage = 256;

/** Client for the owners of device records. */
export interface Owners {
  readonly slots: readonly number[];
  slotOf(name: string): number;
  /**
   * Calls the owner of a device, given by name, or of a slot, given by number. Rejects like a call through placement.
   */
  call<Kind extends keyof OwnerCalls>(
    target: string | number,
    kind: Kind,
    input: OwnerCalls[Kind][0],
  ): Promise<OwnerCalls[Kind][1]>;
}
