/**
 * Keeps rules consistent with the models of products. A product is a kind of device, and its model declares the
 * properties, events and commands that a rule may name. If a new version of a product drops one of them, a stored rule
 * can silently stop working. `followProducts` finds such rules when the product is applied, and `watchCompatibility`
 * reports the mismatch for a rule that is running.
 */
import { withYaml } from '../../../config/yaml.ts';
import { findTenant, toClusterName, toOwnName } from '../../../base/tenant-names.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import { finishWithPauses } from '../../../base/time/slices.ts';
import { createSharedYield, createYield } from '../../../base/time/turns.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { perNode } from '../../../host/host-of.ts';
import type { ResourceDocument, ResourceKind } from '../../../host/resource-kind.ts';
import { productsOf } from '../../devices/api/node-products.ts';
import { readProductDocument } from '../../devices/api/product-document.ts';
import type { ThingModel } from '../../devices/api/product.ts';
import { listTimedByProfiles } from '../../devices/api/timed-products.ts';
import { findModelMismatch } from './model-check.ts';
import { findArrivalWarning, listArrivalProducts } from './arrival-time.ts';

/**
 * Serializes the checks of a node. A product change can affect thousands of rules, which must not all be parsed in one
 * event loop turn.
 */
const checksOf = perNode('checks of rules against products', ({ parts }) => ({
  serialize: createSerializer(),
  pause: createSharedYield(parts.clock),
}));

/**
 * Returns the hooks with which stored rules are checked when the document of a product is applied:
 * - `open` takes the product, and returns a function that describes why a rule does not match its new model.
 * - `review` warns of rules that date readings by their arrival, although the product's readings have their own
 *   timestamps. Those are declared by the product's `timeField`, or by a protocol profile, which converts the messages
 *   of devices. `take` is first called with each product that is being applied, and then `findWarning` with the YAML of
 *   each rule.
 */
export function followProducts(node: HostNode): NonNullable<ResourceKind['follows']> {
  const { clock } = node.parts;
  return {
    kind: 'product',
    open: async (product) => {
      const model = await finishWithPauses(readProductDocument(product), createYield(clock));
      const findModel = (name: string): ThingModel | undefined =>
        name === toOwnName(product.name) ? model : undefined;
      return ({ source }) => finishWithPauses(findModelMismatch(source, findModel), createYield(clock));
    },
    review: (tenant) => {
      const timedProducts = listTimedProducts(node, tenant);
      return {
        take: async (product) => {
          const { timeField } = await finishWithPauses(readProductDocument(product), createYield(clock));
          const name = toOwnName(product.name);
          if (timeField !== undefined) timedProducts.add(name);
          else if (!listTimedByProfiles(node, tenant).includes(name)) timedProducts.delete(name);
        },
        findWarning: async (source) =>
          timedProducts.size === 0 || !source.includes('device/')
            ? undefined
            : withYaml(clock, source, async () => findArrivalWarning(listArrivalProducts(source), timedProducts)),
      };
    },
  };
}

/** Returns the products whose readings have their own timestamps, by the names that the tenant or the operator uses. */
export function listTimedProducts(node: HostNode, tenant: string | undefined): Set<string> {
  const declared = productsOf(node)
    .all()
    .filter(({ model }) => model.timeField !== undefined && findTenant(model.name) === tenant);
  return new Set([...declared.map(({ model }) => toOwnName(model.name)), ...listTimedByProfiles(node, tenant)]);
}

/**
 * Rechecks a running rule whenever its products change. `findMismatch` describes the mismatch between the rule and the
 * product models, if any. `update` switches to a new version of the rule.
 */
export async function watchCompatibility(
  node: HostNode,
  initialDocument: ResourceDocument,
): Promise<{
  readonly findMismatch: () => string | undefined;
  update(next: ResourceDocument): Promise<void>;
  stop(): void;
}> {
  let compatibility = new ProductCompatibility(node, initialDocument);
  const stop = productsOf(node).added.add(() => void compatibility.refresh());
  await compatibility.refresh();
  return {
    findMismatch: () => {
      // A product may have been deleted, which causes no notification.
      void compatibility.refresh();
      return compatibility.mismatch;
    },
    update: (next) => (compatibility = new ProductCompatibility(node, next)).refresh(),
    stop,
  };
}

/** Tracks whether one version of a stored rule matches the current product models of the node. */
class ProductCompatibility {
  /** Describes the mismatch, or is `undefined` if there is none. */
  mismatch: string | undefined = undefined;
  readonly #node: HostNode;
  readonly #document: { readonly name: string; readonly tenant: string | undefined; readonly source: string };
  /** The models of the products that the rule names, as of the last check. */
  #models: ReadonlyMap<string, ThingModel | undefined> | undefined;
  #isChecking = false;

  constructor(node: HostNode, { name, tenant, source }: ResourceDocument) {
    this.#node = node;
    this.#document = { name, tenant, source };
  }

  /** Checks the rule again if one of its products has changed. Never rejects. */
  async refresh(): Promise<void> {
    if (this.#isChecking) return;
    this.#isChecking = true;
    try {
      while (this.#isStale()) await checksOf(this.#node).serialize(() => this.#check());
    } catch (error) {
      this.#node.parts.logger.warn('a rule was not compared with its product', { rule: this.#document.name, error });
    }
    this.#isChecking = false;
  }

  #find(product: string): ThingModel | undefined {
    return productsOf(this.#node).find(toClusterName(this.#document.tenant, product))?.model;
  }

  #isStale(): boolean {
    return this.#models === undefined || [...this.#models].some(([name, model]) => this.#find(name) !== model);
  }

  async #check(): Promise<void> {
    const { clock, logger } = this.#node.parts;
    const { name: rule, source } = this.#document;
    const models = new Map<string, ThingModel | undefined>();
    const findModel = (name: string): ThingModel | undefined => {
      if (!models.has(name)) models.set(name, this.#find(name));
      return models.get(name);
    };
    await checksOf(this.#node).pause();
    const why = await withYaml(clock, source, () =>
      finishWithPauses(findModelMismatch(source, findModel), createYield(clock)),
    );
    const mismatch = why && `it does not fit its product: ${why}`;
    if (mismatch !== undefined && mismatch !== this.mismatch) {
      logger.warn('a rule does not fit its product', { rule, why });
    }
    [this.#models, this.mismatch] = [models, mismatch];
  }
}
