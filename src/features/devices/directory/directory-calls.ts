import type { SortedPage } from '../../../base/collections/sorted-pages.js';
import type { Claim } from '../machine/presence.js';
import type { SecretChange } from '../machine/secret-notes.js';
import type { DeviceEntry, DeviceInfo, DevicePutTrial, DeviceState, DeviceWanted } from '../api.js';
import type { Wish, WishChange } from '../wanted/machine/wish.js';
import type { Activity } from './activity.js';
import type { ScopedFilter, ScopedQuery, StateEvent } from './device-info.js';
import type { DeviceRecord, KeptCommand } from './device-record.js';

/** What a node has to tell about one device. */
export interface DirectoryUpdate {
  readonly name: string;
  readonly claim: Claim | undefined;
  readonly activity: Activity | undefined;
  /**
   * Only in updates that a backup or a data folder keeps, and in the unit of versions: the values are from the device that had this name then. A removal
   * after it ends them.
   */
  readonly since?: number | undefined;
  /** When a node saved them in its data folder. */
  readonly savedMs?: number | undefined;
}

/** Ends the session of a device at a node, unless it has a newer one. `version` is the newest that the owner knows. */
export interface Eviction {
  readonly name: string;
  readonly session: number;
  readonly version: number;
  readonly reason: 'moved' | 'kicked' | 'removed' | 'reported';
  /**
   * With it nothing ends: this session has the device, but stored values are from the connection `version`, which would pass for a later one.
   * `session` is then -1, so an earlier release only learns the version.
   */
  readonly stays?: number;
}

/** The devices of a slot after this name. */
export interface SlotCursor {
  readonly after: string;
}

/** The calls to the owner of a device or of a slot: the input and the answer of each. */
export interface OwnerCalls {
  /** The record has only the outcome of the command with this id, unless it has nothing but outcomes. Nodes of earlier releases send nothing, and get all. */
  readonly get: [
    { readonly outcomeOf?: string; readonly withWanted?: true } | undefined,
    {
      readonly record: DeviceRecord;
      readonly isPartial: boolean;
      /** `null` if nothing is wanted. It is missing if the owner cannot tell. */
      readonly wanted?: DeviceWanted | null;
      readonly refused?: DeviceInfo['refused'];
    },
  ];
  readonly want: [WishChange, { readonly wish: Wish; readonly isChanged: boolean }];
  readonly put: [{ readonly entry: DeviceEntry; readonly bySelf: boolean }, 'added' | 'changed' | 'unchanged'];
  readonly secret: [SecretChange, { readonly refusal?: string }];
  readonly tryPut: [DeviceEntry, DevicePutTrial];
  readonly remove: [undefined, boolean];
  /** The device has said that it is offline, at a node that does not have it. */
  readonly leave: [undefined, void];
  readonly keep: [KeptCommand, undefined];
  /** Takes the id of a kept command. */
  readonly cancel: [string, void];
  readonly tell: [readonly DirectoryUpdate[], readonly Eviction[]];
  /** If the digest differs: the devices that the records give to this holder, with the hashes of their versions. */
  readonly compare: [
    { readonly holder: number; readonly digest: number },
    readonly (readonly [string, number])[] | undefined,
  ];
  readonly list: [SlotCursor & { readonly query: ScopedQuery; readonly limit: number }, readonly DeviceInfo[]];
  readonly count: [ScopedFilter, Record<DeviceState, number>];
  /** A page of states; none if the slot still has the given digest. */
  readonly states: [
    SlotCursor & { readonly filter: ScopedFilter; readonly digest: number | undefined },
    { readonly digest: number; readonly states?: readonly StateEvent[] },
  ];
}

/** The calls to a node about all slots that it owns. The answers name these slots, so that the caller can ask for the others. */
export interface NodeCalls {
  readonly list: [OwnerCalls['list'][0], SortedPage<DeviceInfo> & { readonly slots: readonly number[] }];
  readonly count: [
    ScopedFilter,
    { readonly slots: readonly number[]; readonly counts: readonly (readonly [number, OwnerCalls['count'][1]])[] },
  ];
}

/** States in one answer. */
export const statesPerPage = 256;

/** The way to the owners of records. */
export interface Owners {
  readonly slots: readonly number[];
  slotOf(name: string): number;
  /** Calls the owner of a device, given by its name, or of a slot. Rejects like a call of placement. */
  call<Kind extends keyof OwnerCalls>(
    target: string | number,
    kind: Kind,
    input: OwnerCalls[Kind][0],
  ): Promise<OwnerCalls[Kind][1]>;
}
