/**
 * Finds the side effects of a change of resources, which `apply` and `diff` show to the user without rejecting the
 * change. A kind of resource can *follow* another kind, which means that its documents refer to those: a rule reads the
 * properties of a product. If a product loses a property, the rules that read it are reported as broken. Warnings are
 * about documents that are valid, but probably do not do what their author expects.
 */
import { withYaml } from '../../config/yaml.ts';
import { toOwnName } from '../../base/tenant-names.ts';
import { finishWithPauses } from '../../base/time/slices.ts';
import { createYield } from '../../base/time/turns.ts';
import type { ResourceDocument } from '../../host/resource-kind.ts';
import { openInSlices } from './api/open-document.ts';
import type { ResourceChange, ResourceCommit } from './api.ts';
import type { CheckerDeps } from './resource-checker.ts';
import { kindOf, type ResourceSet, sourceOf, type StoredResource, tenantOf } from './stored-resource.ts';

type Deps = Pick<CheckerDeps, 'clock' | 'logger' | 'findKind' | 'kindNames'>;

/**
 * Limit on the broken resources or warnings reported. More would bury the change itself, and `status` lists all
 * failures.
 */
const brokenMax = 20;

/** Adds to each change the dependent resources that it breaks. `next` is the set of resources after all changes. */
export async function withBroken<Change extends ResourceChange>(
  deps: Deps,
  changes: readonly Change[],
  next: ResourceSet,
): Promise<readonly Change[]> {
  const result: Change[] = [];
  for (const change of changes) {
    const changed = next.get(change.id);
    const breaks: string[] = [];
    try {
      if (changed !== undefined) await findBroken(deps, changed, next, breaks);
    } catch (error) {
      // Only log the error: the change is valid, and may already be committed.
      deps.logger.warn('the resources that depend on a change were not checked', { resource: change.id, error });
    }
    result.push(breaks.length === 0 ? change : { ...change, breaks });
  }
  return result;
}

/**
 * Appends the dependents that `changed` breaks to `breaks`. They all belong to its tenant, so the messages use
 * tenant-local names.
 */
async function findBroken(deps: Deps, changed: StoredResource, next: ResourceSet, breaks: string[]): Promise<void> {
  const { clock } = deps;
  const pause = createYield(clock);
  for (const kind of deps.kindNames()) {
    const follows = deps.findKind(`${kind}/`)?.follows;
    if (follows?.kind !== kindOf(changed.id)) continue;
    const name = nameOf(changed);
    const dependents = [...next.values()].filter(
      (one) => kindOf(one.id) === kind && tenantOf(one.id) === tenantOf(changed.id) && sourceOf(one).includes(name),
    );
    if (dependents.length === 0) continue;
    const check = await withDocument(deps, changed, (document) => follows.open(document));
    for (const other of dependents) {
      if (breaks.length >= brokenMax) return;
      await pause();
      const reason = await withDocument(deps, other, check);
      if (reason !== undefined) breaks.push(`${kind}/${nameOf(other)}: ${reason}`);
    }
  }
}

type Warning = NonNullable<ResourceCommit['warnings']>[number];

/**
 * Returns warnings about the documents of an `apply`, including unchanged ones, and about the stored resources that
 * refer to them.
 */
export async function findWarnings(
  deps: Deps,
  applied: readonly StoredResource[],
  next: ResourceSet,
): Promise<readonly Warning[]> {
  const warnings: Warning[] = [];
  const byTenant = new Map<string | undefined, StoredResource[]>(applied.map(({ id }) => [tenantOf(id), []]));
  for (const resource of next.values()) byTenant.get(tenantOf(resource.id))?.push(resource);
  const ids = new Set(applied.map(({ id }) => id));
  const reviews = Array.from(deps.kindNames()).flatMap((kind) =>
    Array.from(byTenant.values(), (resources) => review(deps, kind, resources, ids)),
  );
  try {
    for (const found of reviews) {
      for await (const warning of found) if (warnings.push(warning) === brokenMax) return warnings;
    }
  } catch (error) {
    // Only log the error: the change is already committed.
    deps.logger.warn('the applied resources were not checked for warnings', { error });
  }
  return warnings;
}

/** Yields the warnings for one kind. `resources` must all belong to one tenant. */
async function* review(
  deps: Deps,
  kind: string,
  resources: readonly StoredResource[],
  appliedIds: ReadonlySet<string>,
): AsyncGenerator<Warning> {
  const follows = deps.findKind(`${kind}/`)?.follows;
  if (follows === undefined) return;
  const ofKind = resources.filter(({ id }) => kindOf(id) === kind);
  if (ofKind[0] === undefined) return;
  const pause = createYield(deps.clock);
  const reviewer = follows.review(tenantOf(ofKind[0].id));
  // The applied documents that this kind refers to, such as products. The reviewer needs them first.
  const appliedReferenced = resources.filter(({ id }) => appliedIds.has(id) && kindOf(id) === follows.kind);
  for (const one of appliedReferenced) {
    await pause();
    await withDocument(deps, one, (document) => reviewer.take(document));
  }
  // Review the applied documents of this kind, and the stored ones whose YAML mentions one of those.
  for (const one of appliedReferenced.length > 0 ? ofKind : ofKind.filter(({ id }) => appliedIds.has(id))) {
    await pause();
    const source = sourceOf(one);
    if (!appliedIds.has(one.id) && !appliedReferenced.some((other) => source.includes(nameOf(other)))) continue;
    const message = await reviewer.findWarning(source);
    if (message !== undefined) yield { id: one.id, message };
  }
}

/** Parses a stored resource, yielding to the event loop, and passes the document to `use`. */
export function withDocument<T>(
  { clock }: Deps,
  resource: StoredResource,
  use: (document: ResourceDocument) => T | Promise<T>,
): Promise<T> {
  return withYaml(clock, sourceOf(resource), async () =>
    use(await finishWithPauses(openInSlices(resource), createYield(clock))),
  );
}

function nameOf({ id }: StoredResource): string {
  return toOwnName(id.slice(id.indexOf('/') + 1));
}
