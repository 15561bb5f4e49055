import { isLabelSelector, selects } from '../../../cluster/access/scope.ts';
import { sameBytes } from '../../../base/bytes.ts';
import { hashText } from '../../../base/hash.ts';
import { findTenant, toClusterName } from '../../../base/tenant-names.ts';
import { hasFields } from '../../../base/value-paths.ts';
import type { TurnBudget } from '../../../base/time/turn-budget.ts';
import type { WantedValues, WantOptions } from '../api.ts';
import type { Product } from '../api/product.ts';
import { fitsLimits, sizeOfValue } from '../directory/activity.ts';
import { nameToRef } from '../directory/device-name.ts';
import type { DeviceRecord, DirectoryWire } from '../directory/device-record.ts';
import type { DirectoryContext } from '../directory/directory-context.ts';
import { bytesPerDevice } from '../directory/directory-budget.ts';
import type { Goal } from './machine/device-sync.ts';
import { hasValues, emptySpec, optionsOf, type DesiredSpec } from './machine/desired-spec.ts';
import { hasProperty } from './desired-checks.ts';
import { isTombstone, type DesiredRows } from './desired-table.ts';

/** Desired values that apply to a device: its own, or those of one of its labels or of its product. */
interface Layer {
  readonly wish: DesiredSpec;
  readonly isOfLabel: boolean;
}

/** Maximum number of labels of one device whose desired values are applied. */
const labelsMax = 16;
/** Maximum number of cached goals. */
const cachedMax = 256;

/**
 * This node's cache of the desired values of products and labels. Desired values are those that the cluster writes to
 * devices until they report them. Each row has the values of one target, such as `boiler/*` or `site=north`, and a row
 * without values is a tombstone. The rows stay encoded, which takes far less memory.
 *
 * The cache merges the rows with a device's own desired values into its goal, the values that this device should have.
 * Its own values take precedence over those of its labels, and those over the product's.
 */
export class DesiredCache {
  readonly #products: DirectoryContext['products'];
  readonly #cpuBudget: TurnBudget;
  readonly #codec: DirectoryWire;
  /** Encoded rows by target, including tombstones. */
  #rows: ReadonlyMap<string, Uint8Array> = new Map();
  /** Targets in `#rows` that are not tombstones. */
  readonly #activeTargets = new Set<string>();
  /**
   * Cache of goals. Devices with the same product and labels share one goal, unless they have desired values of their
   * own.
   */
  readonly #goals = new Map<string, { readonly product: Product | undefined; readonly goal: Goal | undefined }>();

  constructor({ products, throttle }: Pick<DirectoryContext, 'products' | 'throttle'>, wire: DirectoryWire) {
    this.#cpuBudget = throttle;
    this.#products = products;
    this.#codec = wire;
  }

  /**
   * Replaces all rows. Returns the tenants whose desired values have changed. `undefined` stands for the targets that
   * belong to no tenant.
   */
  replace(rows: ReadonlyMap<string, Uint8Array>): ReadonlySet<string | undefined> {
    const tenants = new Set<string | undefined>();
    for (const target of this.#activeTargets) {
      if (!rows.has(target) && this.#activeTargets.delete(target)) tenants.add(findTenant(target));
    }
    for (const [target, bytes] of rows) {
      const oldBytes = this.#rows.get(target);
      if (oldBytes !== undefined && sameBytes(oldBytes, bytes)) continue;
      tenants.add(findTenant(target));
      if (isTombstone(bytes, this.#codec)) this.#activeTargets.delete(target);
      else this.#activeTargets.add(target);
    }
    this.#rows = rows;
    this.#goals.clear();
    return tenants;
  }

  /** Returns the desired values of a target, which may be a tombstone. */
  find(target: string): DesiredSpec {
    const bytes = this.#rows.get(target);
    return bytes === undefined ? emptySpec : this.#codec.decode(bytes);
  }

  /** Returns the cached rows that are missing from `rows`, or are older there. */
  listNewerThan(rows: DesiredRows): DesiredRows {
    const others = new Map(rows);
    return [...this.#rows].filter(([target, bytes]) => {
      const other = others.get(target);
      if (other === undefined || sameBytes(other, bytes)) return other === undefined;
      return this.#codec.decode<DesiredSpec>(bytes).changedMs > this.#codec.decode<DesiredSpec>(other).changedMs;
    });
  }

  /** Lists the selected targets that have desired values, sorted by target. */
  list(isSelected: (target: string) => boolean): readonly WantedValues[] {
    return [...this.#activeTargets]
      .filter(isSelected)
      .toSorted()
      .map((target) => Object.assign({ target }, this.find(target)));
  }

  /**
   * Returns the goal of a device, or `undefined` if it has no desired values. The labels and the device's own desired
   * values come from its directory record. This runs for each write of a record, so the goals are cached.
   */
  findGoal(name: string, { entry, wish: ownSpec }: DeviceRecord): Goal | undefined {
    const targets = this.#activeTargets.size === 0 ? [] : this.#listTargets(name, entry?.labels ?? {});
    const deviceSpec = hasValues(ownSpec) ? ownSpec : undefined;
    if (targets.length === 0 && deviceSpec === undefined) return undefined;
    const productName = nameToRef(name).product;
    const product = this.#products.find(productName);
    const key = JSON.stringify([productName, targets, deviceSpec && [name, deviceSpec.changedMs]]);
    const cached = this.#goals.get(key);
    if (cached !== undefined && cached.product === product) return cached.goal;
    const labels = targets.filter(isLabelSelector);
    const appliedTargets = targets.filter((target, index) => index < labelsMax || !isLabelSelector(target));
    // The directory limits its work per turn of the event loop, in units of the work on one typical device. The caller
    // has paid only for the device's record. The rows that are decoded below can be far larger, so pay for them here.
    this.#cpuBudget.spend(
      appliedTargets.reduce((sum, target) => sum + (this.#rows.get(target)?.length ?? 0), 0) / bytesPerDevice,
    );
    const layers = [
      ...(deviceSpec === undefined ? [] : [{ wish: deviceSpec, isOfLabel: false }]),
      ...appliedTargets.map((target) => ({ wish: this.find(target), isOfLabel: isLabelSelector(target) })),
    ];
    const error = labels.length > labelsMax ? `more than ${labelsMax} of its labels have desired values` : undefined;
    const goal = mergeLayers(layers, product, error);
    if (this.#goals.size >= cachedMax) this.#goals.clear();
    this.#goals.set(key, { product, goal });
    return goal;
  }

  /** Lists the targets that apply to a device in order of precedence: its labels by name, then its product. */
  #listTargets(name: string, labels: Readonly<Record<string, string>>): readonly string[] {
    const tenant = findTenant(name);
    const ofLabels = Object.keys(labels)
      .toSorted()
      .map((label) => toClusterName(tenant, `${label}=${labels[label]}`))
      // A device without a tenant could have a label whose name begins with a tenant's prefix, and would then get that
      // tenant's desired values. `selects` rules that out.
      .filter((target) => this.#activeTargets.has(target) && isLabelSelector(target) && selects(target, name, labels));
    const ofProduct = `${name.slice(0, name.indexOf('/'))}/*`;
    return this.#activeTargets.has(ofProduct) ? [...ofLabels, ofProduct] : ofLabels;
  }
}

/**
 * Merges the layers into a goal. For each property, the first layer that has it wins. Invalid values are omitted, as is
 * a layer that exceeds the size limits, together with all later ones. The goal records the first such error.
 */
function mergeLayers(
  layers: readonly Layer[],
  product: Product | undefined,
  initialError: string | undefined,
): Goal | undefined {
  const seen = new Set<string>();
  const values = new Map<string, unknown>();
  const options = new Map<string, WantOptions>();
  let error = initialError;
  let size = 0;
  for (const { wish, isOfLabel } of layers) {
    const added: [string, unknown][] = [];
    for (const [name, value] of Object.entries(wish.values)) {
      if (seen.has(name) || (isOfLabel && isPropertyMissing(product, name))) continue;
      seen.add(name);
      const checked = checkValue(product, name, value);
      if ('why' in checked) error ??= checked.why;
      else added.push([name, checked.value]);
    }
    for (const [name, value] of added) size += sizeOfValue(name, value);
    if (!fitsLimits(values.size + added.length, size)) {
      error ??= 'its desired values are more than the latest values of a device may be';
      break;
    }
    for (const [name, value] of added) {
      const propertyOptions = optionsOf(wish, name);
      values.set(name, value);
      if (propertyOptions !== undefined) options.set(name, propertyOptions);
    }
  }
  return values.size === 0 && error === undefined ? undefined : toGoal(values, options, error);
}

/** True if the product's model lists properties, but not this one. */
function isPropertyMissing(product: Product | undefined, name: string): boolean {
  return product?.model.properties !== undefined && !hasProperty(product, name);
}

/**
 * Validates a desired value. The model converts it in the same way as the reported values with which it is compared.
 */
function checkValue(product: Product | undefined, name: string, value: unknown): { value: unknown } | { why: string } {
  const checked = product?.checkCommand('write', { [name]: value });
  if (checked?.isRefused === true) return { why: checked.why ?? name };
  return { value: hasFields(checked?.value) ? checked.value[name] : value };
}

function toGoal(
  values: ReadonlyMap<string, unknown>,
  options: ReadonlyMap<string, WantOptions>,
  error: string | undefined,
): Goal {
  const sorted = [...values.keys()].toSorted().map((name) => [name, values.get(name), options.get(name)]);
  const text = JSON.stringify([sorted, error]);
  // Combine two 32-bit hashes into 52 bits. Adding 1 avoids 0, which means that a device has no goal.
  const digest = (hashText(text) >>> 0) * 2 ** 20 + (hashText(text, 1) >>> 12) + 1;
  return { values: Object.fromEntries(values), options: Object.fromEntries(options), digest, fault: error };
}
