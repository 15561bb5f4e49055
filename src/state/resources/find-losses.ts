/**
 * Determines which stored data a change of resources would discard, such as the old records of a stream whose retention
 * is shortened. `ResourceEditor` shows these *losses* to the user, and stores a *grace period* with the commit: for one
 * day the nodes still apply the earlier retention limits, so that a rollback can restore the data.
 *
 * A *purge* deletes the data immediately. It is stored as a grace period without `limits`.
 */
import { createYield } from '../../base/time/turns.ts';
import { type GracePeriod, graceMs } from '../../host/data-owners.ts';
import type { DataLoss, ResourceDocument } from '../../host/resource-kind.ts';
import type { ResourceChange } from './api.ts';
import { withDocument } from './find-broken.ts';
import type { CheckerDeps } from './resource-checker.ts';
import type { ResourceLog } from './resource-log.ts';
import { type ResourceSet, type StoredResource, tenantOf } from './stored-resource.ts';

export interface LossDeps extends CheckerDeps {
  /** Whether a rollback can be promised to restore discarded data. False while this node's disk is low. */
  readonly canUndoLosses: () => boolean;
}

/** A commit that is not written yet. */
interface PlannedCommit<Change> {
  /** The commits so far. */
  readonly log: ResourceLog;
  /** All resources as they will be after the commit. */
  readonly next: ResourceSet;
  readonly changes: readonly Change[];
  /** Set only for a purge: the ids that the command was given, including unchanged and deleted ones. */
  readonly purged?: readonly string[] | undefined;
}

/** Adds to each change the stored data that it deletes, and returns the grace periods to store with the commit. */
export async function findLosses<Change extends ResourceChange>(
  deps: LossDeps,
  { log, next, changes, purged }: PlannedCommit<Change>,
): Promise<{ readonly changes: readonly Change[]; readonly graces: readonly GracePeriod[] }> {
  const nowMs = Math.floor(deps.clock.wallMs());
  const period = { revision: log.revision + 1, untilMs: nowMs + graceMs };
  const lastStoredVersions = new Map(
    log.commits.flatMap(({ resources }) => resources.map((one) => [one.id, one] as const)),
  );
  const pause = createYield(deps.clock);
  const undoDeadline = deps.canUndoLosses() && { undoUntilMs: period.untilMs };
  const graces = new Map<string, GracePeriod>();
  const changesWithLosses: Change[] = [];
  for (const change of changes) {
    const { id } = change;
    await pause();
    const loss = await findLoss(deps, change, lastStoredVersions.get(id), next.get(id));
    // `loss.texts` has one description for each kind of lost data, such as `readings older than 1d`. `loss.limits` has
    // the retention limits from before the change, which the nodes apply during the grace period. If it is undefined,
    // this kind of data cannot be retained, and no grace period is stored. A purge omits the limits.
    const limits = purged === undefined ? loss.limits : undefined;
    if (loss.texts.length > 0 && loss.limits !== undefined) {
      graces.set(id, { id, ...period, ...(limits && { limits }) });
    }
    changesWithLosses.push(
      loss.texts.length === 0 ? change : { ...change, deletes: loss.texts, ...(limits && undoDeadline) },
    );
  }
  // A purge also ends the grace periods that earlier commits began for these resources.
  for (const id of purged === undefined ? [] : new Set([...purged, ...changes.map((one) => one.id)])) {
    if (isInGracePeriod(log, id, nowMs) && !(await raisesLimit(deps, log.resources.get(id), next.get(id)))) {
      graces.set(id, { id, ...period });
    }
  }
  return { changes: changesWithLosses, graces: [...graces.values()] };
}

/**
 * Whether the change raises a retention limit, which is so if the reverse change would lose data. Creating a resource
 * counts as raising one.
 *
 * Such a change must not purge. Suppose that a stream's retention was lowered from 7 days to 1, and is now raised to 7
 * again. If the stream learned of the purge before the new limit, it would delete everything older than 1 day.
 */
async function raisesLimit(
  deps: LossDeps,
  before: StoredResource | undefined,
  after: StoredResource | undefined,
): Promise<boolean> {
  if (after === undefined) return false;
  return (
    before === undefined || (await findLoss(deps, { id: after.id, action: 'changed' }, after, before)).texts.length > 0
  );
}

/** Whether the resource is a rule or an alarm receiver. */
function isRuleOrReceiver(id: string): boolean {
  return /^(?:rule|receiver)\//.test(id);
}

/**
 * Completes the changes that the user sees with the purges in `graces`. A purge also deletes what earlier commits have
 * discarded, even if this commit loses nothing or does not change the resource at all. Such a resource gets a general
 * description of the loss. A change that has its own `deletes` keeps them.
 */
export function withPurges(
  changes: readonly ResourceChange[],
  graces: readonly GracePeriod[],
): readonly ResourceChange[] {
  const changed = new Set(changes.map(({ id }) => id));
  const deletes = ['what it has given up during the last day'];
  const idsWithGrace = new Set(graces.map(({ id }) => id));
  return [
    ...changes.map((one) => (idsWithGrace.has(one.id) ? { deletes, ...one } : one)),
    ...graces.flatMap(({ id }) => (changed.has(id) ? [] : { id, action: 'changed' as const, deletes })),
  ];
}

/**
 * Returns the loss to assume if two versions cannot be compared. `limits: {}` means no retention limit, so all data
 * stays during the grace period. The exception is a tenant's rule or receiver: it gets no `limits`, and thus no grace
 * period, because the retained data would come on top of the tenant's quota.
 */
function toUnknownLoss(id: string): DataLoss {
  const messages = ['possibly some of its data, because this node cannot compare the two versions'];
  return isRuleOrReceiver(id) && tenantOf(id) !== undefined ? { texts: messages } : { texts: messages, limits: {} };
}

/** Whether the nodes still retain data that this resource has discarded. */
export function isInGracePeriod(log: ResourceLog, id: string, nowMs: number): boolean {
  return log.graces.get(id)?.some(({ limits, untilMs }) => limits !== undefined && untilMs > nowMs) === true;
}

/**
 * Asks the resource's kind, the code that runs it, which data is lost from `before` to `after`. `after` is undefined
 * for a deletion. For a resource that is created again, `before` is its last version in the history.
 */
async function findLoss(
  deps: LossDeps,
  { id, action }: ResourceChange,
  before: StoredResource | undefined,
  after: StoredResource | undefined,
): Promise<DataLoss> {
  const [kind, noLoss] = [deps.findKind(id), { texts: [] }];
  const isCreated = action === 'created';
  // A resource without an earlier version has no data to lose, so it is not parsed, which would be slow for thousands
  // of new documents. Streams, histories and bridges are the exception: they can have data before their first document.
  const hasNoData = before === undefined && !/^(?:stream|history|bridge)\//.test(id);
  if (kind?.findLoss === undefined || hasNoData || (!isCreated && before?.digest === after?.digest)) return noLoss;
  const open = async (one: StoredResource | undefined): Promise<ResourceDocument | undefined> =>
    one && withDocument(deps, one, (document) => document);
  try {
    return (await kind.findLoss({ isCreated, before: await open(before), after: await open(after) })) ?? noLoss;
  } catch (error) {
    // A document that this node cannot read must remain replaceable, so assume the worst and retain all its data.
    deps.logger.info('two versions of a resource could not be compared', { resource: id, error });
    return toUnknownLoss(id);
  }
}
