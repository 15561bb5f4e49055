import { throwRefusal } from '../../../cluster/access/usage.ts';
import { ClusterError } from '../../../base/errors.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import { CounterMetrics } from '../../../io/metrics/counter-metrics.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import type { WantedValues } from '../api.ts';
import { type Products, productsOf } from '../api/node-products.ts';
import type { DesiredStateCode, DesiredStateParts } from '../directory/node-devices.ts';
import { Rounds } from '../directory/rounds.ts';
import { DesiredCache } from './desired-cache.ts';
import {
  applyDesiredChange,
  hasValues,
  emptySpec,
  type DesiredSpec,
  type DesiredChange,
  type Values,
} from './machine/desired-spec.ts';
import type { DesiredRequest, RunningDesiredState } from './desired-state-loader.ts';
import { DesiredReconciler } from './desired-reconciler.ts';
import {
  checkByModels,
  checkNoNestedTenant,
  checkSize,
  listUnlisted,
  type Target,
  toChange,
  toTarget,
} from './desired-checks.ts';
import { DesiredTable } from './desired-table.ts';
import { deviceMetrics } from '../device-metrics.ts';

/** Returns the code with which the device directory starts desired state. This file is imported on first use. */
export function createExtension(host: FeatureHost): DesiredStateCode {
  return {
    checkFirstRequest: async (parts, request) => {
      const { target, change } = checkRequest(request, productsOf(host));
      checkSize(applyDesiredChange(emptySpec, change, 0).values);
      if (target.kind !== 'device') return;
      const { entry, claim: lastConnection } = (await parts.owner.call(target.name, 'get', {})).record;
      if (entry === undefined && lastConnection === undefined) throw unknownDeviceError(target.name);
    },
    start: (parts) => new NodeDesiredState(host, parts),
  };
}

/** Runs the checks that need no stored state. */
function checkRequest(
  request: DesiredRequest,
  products: Products,
): { readonly target: Target; readonly change: DesiredChange & { readonly values: Values } } {
  const target = toTarget(request.target);
  checkNoNestedTenant(target);
  const change = toChange(request.values, request.options);
  checkByModels(target, change.values, products);
  return { target, change };
}

function unknownDeviceError(name: string): ClusterError {
  return new ClusterError('not-found', `the cluster knows no device ${name}; add it with scalebus device put`);
}

const restoreBatchSize = 64;

/**
 * Desired state on one node: the values that the cluster writes to devices until they report them. The values for one
 * device are stored in its record in the device directory, and those for products and labels in a replicated table
 * (`DesiredTable`). Each record, and the table as a whole, is owned by one node. `owner.call` and `#table.call` run a
 * request on that node.
 *
 * This class applies changes to both, keeps its cache of the table up to date, and runs the `DesiredReconciler`, which
 * sends the writes to the devices whose records this node owns.
 */
class NodeDesiredState implements RunningDesiredState {
  /** Resolves when the table has been read for the first time. */
  readonly firstRead: Promise<void>;
  readonly #parts: DesiredStateParts;
  readonly #products: Products;
  readonly #table: DesiredTable;
  readonly #cache: DesiredCache;
  readonly #reconciler: DesiredReconciler;
  readonly #refreshLoop: Rounds;
  readonly #metrics: CounterMetrics;
  readonly #serialize = createSerializer();
  /** A queued read of the table that has not started yet. All callers of `refresh` share it until it starts. */
  #queuedRead: Promise<void> | undefined;
  /** Digest of the table at the last read. The owner sends no rows while it still matches. */
  #digest: number | undefined;
  #onFirstRead: () => void = () => undefined;

  constructor(host: FeatureHost, parts: DesiredStateParts) {
    const { context, deps, owner } = parts;
    this.#parts = parts;
    this.#products = productsOf(host);
    this.#table = new DesiredTable(context, deps);
    this.#cache = new DesiredCache(context, deps.wire);
    this.#reconciler = new DesiredReconciler(context, owner, deps.holders, this.#cache);
    this.firstRead = new Promise((resolve) => {
      this.#onFirstRead = resolve;
    });
    this.#refreshLoop = new Rounds(context, 500, () => this.#refreshPeriodically());
    this.#refreshLoop.restart(0);
    owner.changeDesiredValues = (name, change) => this.#changeOnRecordOwner(name, change);
    this.#metrics = new CounterMetrics(host.parts, () => [deviceMetrics.wantedWaiting.reading(this.#reconciler.size)]);
  }

  async setDesired(request: DesiredRequest): Promise<WantedValues> {
    const { target, change } = checkRequest(request, this.#products);
    if (target.kind === 'device') await this.#register(target.name);
    const { wish } = await this.#change(target, change);
    const unlisted = listUnlisted(target, change.values, this.#products);
    return { target: target.name, ...wish, ...(unlisted.length > 0 && { unlisted }) };
  }

  async removeDesired(rawTarget: unknown): Promise<boolean> {
    return (await this.#change(toTarget(rawTarget), {})).isChanged;
  }

  async list(rawTarget: unknown, tenant: string | undefined): Promise<readonly WantedValues[]> {
    const target = rawTarget === undefined ? undefined : toTarget(rawTarget);
    if (target?.kind === 'device') {
      const { wish } = (await this.#parts.owner.call(target.name, 'get', {})).record;
      return hasValues(wish) ? [{ target: target.name, ...wish }] : [];
    }
    await this.refresh();
    return this.#cache.list((one) => (target === undefined ? findTenant(one) === tenant : one === target.name));
  }

  refresh(): Promise<void> {
    this.#queuedRead ??= this.#serialize(() => {
      this.#queuedRead = undefined;
      return this.#read();
    });
    return this.#queuedRead;
  }

  onMembersChanged(): void {
    this.#refreshLoop.restart();
  }

  stop(): void {
    this.#refreshLoop.stop();
    this.#table.stop();
    this.#reconciler.stop();
    this.#metrics.stop();
  }

  async #change(
    { kind, name }: Target,
    change: DesiredChange,
  ): Promise<{ readonly wish: DesiredSpec; readonly isChanged: boolean }> {
    const { owner, deps } = this.#parts;
    if (kind === 'device') return owner.call(name, 'want', change);
    // Send the cached row along, in case the table's owner has started without the previous rows.
    const result = await this.#table.call(name, 'change', { ...change, known: this.#cache.find(name) });
    // Make all nodes reread the table before returning. The caller may count the pending devices next, and a node with
    // an outdated cache would count its devices as in sync. The owner of the table later notifies any node that does
    // not respond.
    await deps.holders.refreshDesiredValues();
    return result;
  }

  /**
   * Creates a directory entry for a device that has connected but has none. Otherwise it would be deleted after some
   * days offline, along with its desired values.
   */
  async #register(name: string): Promise<void> {
    const { entry, claim: lastConnection } = (await this.#parts.owner.call(name, 'get', {})).record;
    if (entry === undefined && lastConnection !== undefined) await this.#parts.put(name);
  }

  /** Changes the desired values of one device. Runs on the owner of the device's record. */
  async #changeOnRecordOwner(
    name: string,
    change: DesiredChange,
  ): Promise<{ readonly wish: DesiredSpec; readonly isChanged: boolean }> {
    const { context, owner, deps } = this.#parts;
    const before = owner.records.read(name);
    if (before.entry === undefined && change.values !== undefined) throw unknownDeviceError(name);
    const current = before.wish ?? emptySpec;
    // The timestamp must not precede the last removal of the device (`removed`, in microseconds), or a merge after a
    // partition would drop the values.
    const spec = applyDesiredChange(current, change, Math.max(context.clock.wallMs(), (before.removed ?? 0) / 1000));
    if (spec === current) return { wish: spec, isChanged: false };
    checkSize(spec.values);
    const findGrowth = (): number => deps.wire.encode(spec).length - deps.wire.encode(current).length;
    // Throws if memory is short. `asked` marks a change that a caller has requested, and that may therefore be refused.
    throwRefusal(owner.records.findRefusal(name, 'asked', findGrowth));
    await owner.records.write([{ name, before, after: { ...before, wish: spec } }]);
    return { wish: spec, isChanged: true };
  }

  async #refreshPeriodically(): Promise<void> {
    await this.refresh();
    this.#reconciler.walkIfProductsChanged();
  }

  async #read(): Promise<void> {
    const { digest, isPartial, rows } = await this.#table.call('table', 'read', this.#digest);
    if (rows === undefined) return;
    // A partial table means that both of its replicas are lost, or are on the other side of a partition. Restore it
    // from this node's cache.
    const lost = isPartial ? this.#cache.listNewerThan(rows) : [];
    for (let at = 0; at < lost.length; at += restoreBatchSize) {
      await this.#table.call('table', 'restore', lost.slice(at, at + restoreBatchSize));
    }
    const tenants = this.#cache.replace(new Map([...rows, ...lost]));
    this.#digest = digest;
    const { records } = this.#parts.owner;
    // As `records.reviewer`, the reconciler updates the sync state of each record that is written. It is installed only
    // after the first read, because with an empty cache all devices would seem to have no desired values. The first
    // read therefore rechecks all records, and later ones only those of the tenants with changes.
    if (records.reviewer === undefined) this.#reconciler.walkAll();
    else this.#reconciler.walkTenants(tenants);
    records.reviewer = this.#reconciler;
    this.#onFirstRead();
  }
}
