import { Observable } from 'rxjs/internal/Observable';
import { onAbort } from '../../../base/abort-listener.ts';
import { after } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { isTransient } from '../../../base/failures.ts';
import { retryPauseMs } from '../../../base/time/retry.ts';
import type { ChangeFollower, RegistryEntry } from '../api/registry-backend.ts';
import type { RegistryEvent } from '../api.ts';
import type { ClientContext } from './client-context.ts';
import { retryMs } from './retry-until-aborted.ts';
import { checkRoot } from '../api/registry-checks.ts';

/**
 * Implements `Registry.watch`. After a transient error it resumes from the last revision that it has seen. If that
 * revision was compacted, it starts over with a snapshot, unless the caller gave `afterRevision`.
 */
export function watchPath(context: ClientContext, path: string, afterRevision?: number): Observable<RegistryEvent> {
  const { backend, clock, stopped } = context;
  return new Observable((subscriber) => {
    checkRoot(path);
    let lastRevision = afterRevision;
    let unfollow: (() => void) | undefined;
    const follower: ChangeFollower = {
      changed: (revision, changes) => {
        lastRevision = revision;
        if (changes.length > 0) subscriber.next({ type: 'changes', revision, changes });
      },
      failed: (error) => {
        const needsSnapshot = error.code === 'compacted' && afterRevision === undefined;
        if (needsSnapshot) lastRevision = undefined;
        if (!needsSnapshot && !isTransient(error)) {
          subscriber.error(error);
          return;
        }
        const pauseMs = retryPauseMs(clock, { budget: 'watches', pause: retryMs }, error);
        clock.setTimer(after(clock.now(), pauseMs), start);
      },
    };
    const follow = async (): Promise<void> => {
      if (lastRevision === undefined) {
        const listing = await backend.list(path, false);
        lastRevision = listing.revision;
        subscriber.next({ type: 'snapshot', ...listing });
      }
      if (!subscriber.closed) unfollow = backend.follow(path, lastRevision, follower);
    };
    const start = (): void => {
      if (!subscriber.closed) follow().catch((error: unknown) => follower.failed(ClusterError.from(error, 'internal')));
    };
    subscriber.add(onAbort(stopped, () => subscriber.complete()));
    start();
    return () => unfollow?.();
  });
}

/** One key before and after an event. */
export type KeyDifference = readonly [before: RegistryEntry | undefined, after: RegistryEntry | undefined];

/** Applies an event to a local cache of the watched keys, and returns the keys that changed. */
export function applyEvent(cache: Map<string, RegistryEntry>, event: RegistryEvent): readonly KeyDifference[] {
  const next = new Map<string, RegistryEntry | undefined>();
  if (event.type === 'snapshot') {
    for (const path of cache.keys()) next.set(path, undefined);
    for (const entry of event.entries) next.set(entry.path, entry);
  } else for (const change of event.changes) next.set(change.path, change.type === 'put' ? change : undefined);
  const differences: KeyDifference[] = [];
  for (const [path, entry] of next) {
    const before = cache.get(path);
    if (before?.revision !== entry?.revision) differences.push([before, entry]);
    if (entry === undefined) cache.delete(path);
    else cache.set(path, entry);
  }
  return differences;
}
