/**
 * Shows the full queue of a bridge as one warning. The queue, its writers, the reports that wait for it, the bridge's
 * server and its resource each report it, and on different nodes. Warnings are recognized by their subjects.
 */
import type { RaisedConcern } from '../../../host/node-health.ts';
import type { NodeReport } from '../api.ts';

/** The warning about the fill of a queue. It captures the subject of the part's write error, and the bridge. */
const fillSubject = /^the queue of (bridge (\S+), part \d+)$/;
/** The warnings of the senders of a bridge. It captures the bridge. */
const senderSubject = /^bridge ([^\s,]+)(?:, stream \S+)?$/;

/** Returns the reports with everything that is known about a filling queue merged into the warning about its fill. */
export function mergeFullQueues(reports: readonly NodeReport[]): readonly NodeReport[] {
  const all = reports.flatMap(({ concerns = [] }) => concerns);
  const filling = new Set(all.flatMap(({ subject }) => fillSubject.exec(subject)?.[2] ?? []));
  const refusing = new Set(all.flatMap((warning) => findRefusingBridge(warning) ?? []));
  return reports.map((report) => {
    const { concerns = [], resources } = report;
    const mergedWarnings = new Set<RaisedConcern>();
    const mergedResources = new Set<string>();
    const merged = concerns.flatMap((warning): readonly RaisedConcern[] => {
      const [, part, bridge] = fillSubject.exec(warning.subject) ?? [];
      if (bridge === undefined) return filling.has(findRefusingBridge(warning) ?? '') ? [] : [warning];
      const cause = concerns.find(({ subject, kind }) => subject === part && kind === 'stopped');
      if (cause === undefined) return [refusing.has(bridge) ? { ...warning, kind: 'stopped' } : warning];
      mergedWarnings.add(cause);
      mergedResources.add(`bridge/${bridge}`);
      const message = `${warning.message}. It does not drain, because ${cause.message}`;
      return [{ ...warning, kind: 'stopped', message, remedy: `${cause.remedy}. ${withoutDiagnosis(warning.remedy)}` }];
    });
    return {
      ...report,
      concerns: merged.filter((warning) => !mergedWarnings.has(warning)),
      resources: resources.filter(({ id, running }) => running !== true || !mergedResources.has(id)),
    };
  });
}

/** Returns the bridge whose queue has refused a sender at its limit, if the warning says that. */
function findRefusingBridge({ subject, message }: RaisedConcern): string | undefined {
  return message.includes('has reached its limit') ? senderSubject.exec(subject)?.[1] : undefined;
}

/** Removes the first sentence of a queue's remedy, which says how to find the cause. */
function withoutDiagnosis(remedy: string): string {
  return remedy.replace(/^see scalebus bridge ls[^.]*\. /, '');
}
