import { onGrid } from '../../base/time/grid.ts';
import { createYield } from '../../base/time/turns.ts';
import { type Absence, dataOwnersOf, type ResourceView } from '../../host/data-owners.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { retainedRecordsOf } from '../placement/api/retained-records.ts';
import { deleteVoidClaims } from '../placement/api/void-claims.ts';
import { registry } from '../registry/feature.ts';
import { backlogToSinkId } from '../sinks/api/backlog-names.ts';
import { streams as streamsFeature } from '../streams/feature.ts';
import type { ResourceMirror } from './resource-mirror.ts';
import { tenantOf } from './stored-resource.ts';

const sweepIntervalMs = 10_000;

/**
 * Lets this node delete the data of resources at the right time. A resource is a YAML document, such as a rule or a
 * stream. After a commit discards data, for example by deleting a rule, the data stays on disk for a *grace period* of
 * one day, so that a rollback can restore it.
 *
 * The code that stores such data, such as stream logs and rule state, asks the node's `DataOwners` whether a resource
 * still exists or is in a grace period. This function makes that object answer from `mirror`, the node's replica of the
 * resources. It also sweeps periodically, to delete the data of deleted rules and alarm receivers whose grace periods
 * have ended.
 */
export function followGraces(host: FeatureHost, mirror: ResourceMirror): void {
  const { clock, logger } = host.parts;
  const dataOwners = dataOwnersOf(host);
  /** Whether the last complete sweep ran with no grace period active, so that nothing is left to delete. */
  let isClean = false;
  let [isSweeping, hasWarned] = [false, false];
  const sweepIfNeeded = async (): Promise<void> => {
    // A grace period normally has the retention `limits` that still apply. One without them records a purge, with which
    // the user has asked to delete the data immediately, so it does not count.
    const idsInGracePeriod = [...mirror.log.graces.keys()].filter((id) =>
      dataOwners.listGracePeriods(id).some(({ limits }) => limits !== undefined),
    );
    const isGraceCutShort = idsInGracePeriod.length > 0 && dataOwners.isDiskLow();
    if (isGraceCutShort && !hasWarned) {
      logger.warn('the disk is low, so this node deletes what it has kept for a rollback', {
        resources: idsInGracePeriod.slice(0, 20),
      });
    }
    hasWarned = isGraceCutShort;
    if (isSweeping || dataOwners.resources === undefined || (idsInGracePeriod.length === 0 && isClean)) return;
    isSweeping = true;
    try {
      await sweep(host);
      // A low disk ends a grace period only on its own node, so it must not affect the registry.
      const isGone = (id: string): boolean => dataOwners.isGone(id) && !idsInGracePeriod.includes(id);
      const hasDeletedClaims = mirror.log.graces.size === 0 || (await deleteVoidClaims(host.api(registry), isGone));
      isClean = hasDeletedClaims && idsInGracePeriod.length === 0;
    } catch (error) {
      logger.info('the data of a deleted resource could not be deleted yet', { error });
    }
    isSweeping = false;
  };
  mirror.changes.add(() => {
    // `fault` is the error that keeps the mirror from reading the resources. Until the first successful read,
    // `resources` stays undefined, and nothing is deleted. Otherwise an empty mirror would make all resources look
    // deleted.
    if (mirror.fault !== undefined || host.stopRequested.cancelled) return;
    dataOwners.resources ??= mirrorToSource(mirror);
    if (mirror.log.commits.at(-1)?.graces !== undefined) isClean = false;
  });
  host.stopRequested.listen(onGrid(clock, sweepIntervalMs, () => void sweepIfNeeded()));
}

/** Creates the view of the resources and their history from which `DataOwners` answers. */
function mirrorToSource(mirror: ResourceMirror): ResourceView {
  return {
    exists: (id) => {
      const [{ resources }, tenant] = [mirror.log, tenantOf(id)];
      return resources.has(id) && (tenant === undefined || resources.get(`tenant/${tenant}`)?.phase !== 'removing');
    },
    gracePeriodsOf: (id) => mirror.log.graces.get(id) ?? [],
    findRollback: (id) => {
      // A rollback is recognized by the note of its commit, such as `rollback to 12`.
      const notePrefix = 'rollback to ';
      const found = mirror.log.commits.findLast(
        ({ note, changes }) => note.startsWith(notePrefix) && changes.some((one) => one.id === id),
      );
      return (
        found && {
          revision: found.revision,
          atMs: found.atMs,
          restoredRevision: Number(found.note.slice(notePrefix.length)),
        }
      );
    },
    // Returns the periods in which the resource did not exist. `fromMs` is undefined if the start is unknown, and
    // `toMs` is infinite if it is still deleted.
    listAbsences: (id) => {
      const absences: Absence[] = [];
      let fromMs: number | undefined;
      for (const { atMs, changes } of mirror.log.commits) {
        const action = changes.find((one) => one.id === id)?.action;
        if (action === 'created') absences.push({ fromMs, toMs: atMs });
        if (action !== undefined) fromMs = action === 'deleted' ? Math.floor(atMs) : undefined;
      }
      return fromMs === undefined ? absences : [...absences, { fromMs, toMs: Infinity }];
    },
    catchUp: () => mirror.current(),
  };
}

/** Deletes the hidden state of rules and receivers whose grace periods have ended, and the backlogs of such rules. */
async function sweep(host: FeatureHost): Promise<void> {
  const pause = createYield(host.parts.clock);
  for (const steps = retainedRecordsOf(host)?.sweep(); steps?.next().done === false;) await pause();
  await removeBacklogs(host);
}

/**
 * Deletes the backlog of each rule that is deleted and whose grace period has ended. A backlog is a stream in which
 * device reports wait while their rule is stuck.
 */
async function removeBacklogs(host: FeatureHost): Promise<void> {
  const owners = dataOwnersOf(host);
  const streams = host.find(streamsFeature)?.streams;
  const { local: localStreams, sinks } = { ...streams?.parts };
  for (const stream of localStreams?.names() ?? []) {
    // The registry has a list of *sinks*: the rules, bridges and streams to which nodes deliver reports. A sink's id is
    // a string such as `rule hot`. The backlog stays until the rule is certainly no longer in that list, because until
    // then nodes may append to it.
    const [kind, name = ''] = backlogToSinkId(stream)?.split(' ') ?? [];
    if (kind === 'rule' && owners.isGone(`rule/${name}`) && sinks?.mayBeListed(kind, name) === false) {
      await streams?.remove(stream);
    }
  }
}
