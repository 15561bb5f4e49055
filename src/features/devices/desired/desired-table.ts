import { sameBytes } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import { hashBytes, hashText } from '../../../base/hash.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { cautiousMs } from '../../../base/time/cautious-time.ts';
import type { CallResult, OwnedCall, RecordSide } from '../../../state/placement/api.ts';
import type { DirectoryWire } from '../directory/device-record.ts';
import type { DirectoryContext } from '../directory/directory-context.ts';
import type { OwnerDeps } from '../directory/directory-owner.ts';
import { forgetS } from '../directory/record-sweeper.ts';
import type { DirectoryRole } from '../directory/directory-role.ts';
import { Rounds } from '../directory/rounds.ts';
import {
  applyDesiredChange,
  hasValues,
  emptySpec,
  type DesiredSpec,
  type DesiredChange,
} from './machine/desired-spec.ts';
import { desiredRole } from './desired-state-loader.ts';
import { checkSize } from './desired-checks.ts';

/** Rows of the table: a target and its encoded desired values. */
export type DesiredRows = readonly (readonly [target: string, spec: Uint8Array])[];

type ChangeWithCachedSpec = DesiredChange & { readonly known: DesiredSpec };

/** The calls to the node that owns the table. Each is a pair of types: `[input, result]`. */
interface TableCalls {
  /**
   * Changes one target, and returns its resulting desired values. The caller sends its cached row as `known`. An owner
   * that has started without the previous rows applies the change to that row, so that the other values of the target
   * are not lost.
   */
  readonly change: [ChangeWithCachedSpec, { readonly wish: DesiredSpec; readonly isChanged: boolean }];
  /**
   * Reads all rows. The input is the digest from the caller's last read, and the rows are omitted if it still matches.
   */
  readonly read: [
    number | undefined,
    { readonly digest: number; readonly isPartial: boolean; readonly rows?: DesiredRows },
  ];
  /** Restores rows from a node's cache to an owner that started without them. */
  readonly restore: [DesiredRows, undefined];
}

/**
 * What a handler returns, in the form that placement expects: the response, and in `others` the rows to write or
 * delete.
 */
interface HandlerResult<Kind extends keyof TableCalls> extends Pick<CallResult, 'others'> {
  readonly answer: TableCalls[Kind][1];
}

/** Limits for the rows that belong to no tenant, but to the operator of the cluster. */
const operatorLimits = { targets: 2000, bytes: 256 * 1024 };
const tenantLimits = { targets: 200, bytes: 64 * 1024 };
/** Limit for the rows of all tenants together. */
const tenantsBytesMax = 4 * 1024 * 1024;
/** Maximum number of tombstones, for the operator and for each tenant. */
const tombstonesMax = 200;
/** Maximum encoded size of a tombstone. Anything larger has values, and needs no decoding. */
const tombstoneBytesMax = 40;

/**
 * Replicated table of the desired values of products and labels, which the cluster writes to the matching devices until
 * they report them. Each row belongs to a target, such as `boiler/*` or `site=north`.
 *
 * The rows are stored by placement, the layer that splits a named data set (a role) into slots, gives each slot an
 * owner node and replicates it. This role has a single slot, number 0, so one node handles all calls. Only nodes that
 * support desired state join the role.
 *
 * Every node caches the whole table (`DesiredCache`), and the owner notifies all nodes after a change. Conflicts are
 * resolved for each target by last write wins on `changedMs`. Removing values leaves a tombstone for a while, so that
 * the merge after a partition does not bring them back. If the owner started without the previous rows (`isPartial`),
 * the nodes restore them from their caches.
 */
export class DesiredTable {
  readonly #context: DirectoryContext;
  readonly #deps: OwnerDeps;
  readonly #role: DirectoryRole;
  /** Notifies the nodes of a change, in case the caller that made it dies before doing so. */
  readonly #notifyLoop: Rounds;
  /** False while some node may not have been notified of the last change. */
  #isNotified = true;
  /** Cached hash of all rows, or `undefined` after a change. */
  #digest: number | undefined;
  readonly #handlers: {
    readonly [Kind in keyof TableCalls]: (key: string, input: TableCalls[Kind][0]) => HandlerResult<Kind>;
  } = {
    change: (target, change) => this.#change(target, change),
    read: (_key, digest) => ({ answer: this.#read(digest) }),
    restore: (_key, rows) => this.#restore(rows),
  };

  constructor(context: DirectoryContext, deps: OwnerDeps) {
    this.#context = context;
    this.#deps = deps;
    this.#notifyLoop = new Rounds(context, 500, async () => (this.#isNotified ? undefined : this.#notifyNodes()));
    this.#role = deps.openRole({
      name: desiredRole,
      slots: 1,
      handle: (call) => this.#handle(call),
      merge: (_target, sides, dropped) => this.#merge(sides, dropped),
      loaded: () => this.#scheduleNotify(),
    });
  }

  /** Calls the owner of the table. Rejects like `placement.call`. */
  async call<Kind extends keyof TableCalls>(
    key: string,
    kind: Kind,
    input: TableCalls[Kind][0],
  ): Promise<TableCalls[Kind][1]> {
    const { wire } = this.#deps;
    // Every call is idempotent.
    return wire.decode(await this.#role.call(key, wire.encode([kind, input])));
  }

  stop(): void {
    this.#role.stop();
    this.#notifyLoop.stop();
  }

  /**
   * Handles a call synchronously, and returns the row changes for placement to write. Writing and awaiting them here
   * could deadlock: when several nodes join concurrently, placement may have to renew the ownership of the slot before
   * it can write, and that renewal waits for all running handlers.
   */
  #handle({ key, body }: OwnedCall): CallResult {
    const { wire } = this.#deps;
    const { answer, others: rowChanges } = this.#dispatch(
      key,
      wire.decode<[keyof TableCalls, TableCalls[keyof TableCalls][0]]>(body),
    );
    if (rowChanges === undefined) return { answer: wire.encode(answer) };
    this.#digest = undefined;
    return { answer: wire.encode(answer), others: rowChanges, confirmed: () => this.#scheduleNotify() };
  }

  #dispatch<Kind extends keyof TableCalls>(
    key: string,
    [kind, input]: [Kind, TableCalls[Kind][0]],
  ): HandlerResult<Kind> {
    return this.#handlers[kind](key, input);
  }

  #change(target: string, { known: cachedSpec, ...change }: ChangeWithCachedSpec): HandlerResult<'change'> {
    const stored = this.#decode(this.#role.read(target));
    const current = this.#role.isPartial(0) && cachedSpec.changedMs > stored.changedMs ? cachedSpec : stored;
    const spec = applyDesiredChange(current, change, this.#context.clock.wallMs());
    if (spec === stored) return { answer: { wish: spec, isChanged: false } };
    checkSize(spec.values);
    const value = this.#deps.wire.encode(spec);
    if (hasValues(spec)) this.#checkCapacity(target, value.length);
    const expired = this.#listExpiredTombstones(target).map((key) => ({ key, value: undefined }));
    return { answer: { wish: spec, isChanged: spec !== current }, others: [...expired, { key: target, value }] };
  }

  #read(callerDigest: number | undefined): TableCalls['read'][1] {
    const listRows = (): DesiredRows => [...this.#role.records(0)];
    this.#digest ??= listRows().reduce((sum, [target, bytes]) => sum + (hashBytes(bytes, hashText(target)) >>> 0), 0);
    return {
      digest: this.#digest,
      isPartial: this.#role.isPartial(0),
      ...(callerDigest !== this.#digest && { rows: listRows() }),
    };
  }

  #restore(rows: DesiredRows): HandlerResult<'restore'> {
    const newerRows = rows
      .filter(([key, bytes]) => this.#decode(bytes).changedMs > this.#decode(this.#role.read(key)).changedMs)
      .map(([key, value]) => ({ key, value }));
    return { answer: undefined, ...(newerRows.length > 0 && { others: newerRows }) };
  }

  #scheduleNotify(): void {
    this.#digest = undefined;
    this.#isNotified = false;
    this.#notifyLoop.restart();
  }

  async #notifyNodes(): Promise<void> {
    this.#isNotified = true;
    if (await this.#deps.holders.refreshDesiredValues()) return;
    this.#context.count('retried');
    this.#isNotified = false;
  }

  /**
   * Checks that the table has room for a row of `bytes` for this target, and otherwise throws `overloaded` or
   * `disk-full`. A row that does not grow is always accepted.
   */
  #checkCapacity(target: string, bytes: number): void {
    const tenant = findTenant(target);
    const current = this.#role.read(target);
    if (current !== undefined && bytes <= current.length) return;
    // The usage after the change: targets and bytes of this row's tenant, and the bytes of all tenants together.
    const used = { targets: 1, bytes: target.length + bytes, ofTenants: bytes };
    for (const [other, value] of this.#role.records(0)) {
      const rowTenant = findTenant(other);
      if (rowTenant !== undefined) used.ofTenants += other.length + value.length;
      if (rowTenant !== tenant || other === target || isTombstone(value, this.#deps.wire)) continue;
      used.targets += 1;
      used.bytes += other.length + value.length;
    }
    const limits = tenant === undefined ? operatorLimits : tenantLimits;
    if (used.targets > limits.targets || used.bytes > limits.bytes) {
      const text = `at most ${limits.targets} products and labels can have desired values, with ${limits.bytes / 1024} KiB together: remove some`;
      throw new ClusterError('overloaded', text);
    }
    if (tenant !== undefined && used.ofTenants > tenantsBytesMax) {
      throw new ClusterError('overloaded', 'the cluster cannot store more desired values of tenants');
    }
    // Placement cannot roll a change back, so check beforehand that no replica's store is full.
    const error = this.#role.findRoomFault(0);
    if (error !== undefined) throw error;
  }

  /** Lists the other tombstones of the target's tenant that are too old or exceed `tombstonesMax`. */
  #listExpiredTombstones(target: string): readonly string[] {
    const tenant = findTenant(target);
    // `cautiousMs` is the wall time minus the uncertainty of the clock, and `forgetS` the lifetime of a tombstone.
    const expiredBeforeMs = cautiousMs(this.#context.clock) - 1000 * forgetS;
    return [...this.#role.records(0)]
      .filter(
        ([other, bytes]) => other !== target && findTenant(other) === tenant && isTombstone(bytes, this.#deps.wire),
      )
      .map(([other, bytes]) => ({ other, changedMs: this.#decode(bytes).changedMs }))
      .toSorted((left, right) => right.changedMs - left.changedMs)
      .filter(({ changedMs }, index) => index >= tombstonesMax || changedMs < expiredBeforeMs)
      .map(({ other }) => other);
  }

  /** Merges the versions of a row from the sides of a partition. Calls `onConflict` if a different version loses. */
  #merge(sides: readonly RecordSide[], onConflict?: () => void): Uint8Array | undefined {
    const [winner, ...others] = sides
      .map(({ value }) => value)
      .toSorted((left, right) => this.#decode(right).changedMs - this.#decode(left).changedMs);
    if (winner !== undefined && others.some((other) => !sameBytes(other, winner))) onConflict?.();
    return winner;
  }

  #decode(bytes: Uint8Array | undefined): DesiredSpec {
    return bytes === undefined ? emptySpec : this.#deps.wire.decode(bytes);
  }
}

/** Whether an encoded row is a tombstone, which has no values. */
export function isTombstone(bytes: Uint8Array, wire: DirectoryWire): boolean {
  return bytes.length <= tombstoneBytesMax && !hasValues(wire.decode<DesiredSpec>(bytes));
}
