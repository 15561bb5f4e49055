import { Observable } from 'rxjs/internal/Observable';
import type { ClusterWatch, Member, MemberEvent, Membership, PartitionState } from './api.ts';

/** An event of `members$`: first a snapshot of all members, then each change. */
export type MembersEvent = { readonly kind: 'snapshot'; readonly members: readonly Member[] } | MemberEvent;

/** The members of a running node. Each subscriber gets its own snapshot and every change after it. */
export function membersStream(source: Pick<Membership, 'members' | 'listen'>): Observable<MembersEvent> {
  return new Observable((subscriber) => {
    subscriber.next({ kind: 'snapshot', members: source.members() });
    return source.listen((event) => subscriber.next(event));
  });
}

/** The partition state, now and at each change. */
export function partitionStream(watch: ClusterWatch): Observable<PartitionState> {
  return new Observable((subscriber) => {
    subscriber.next(watch.partition);
    return watch.listenPartition((state) => subscriber.next(state));
  });
}
