import type { OutEvent } from './out-event.ts';

/**
 * Joins the events of a burst into a *run*, which each lane to a peer stores, frames and releases as one item. The work
 * for an event then does not grow with the number of peers. The bytes on the wire are the same.
 *
 * The first event of a run is queued on its lanes as usual. Further events can be appended while no lane has sent it, if
 * they have no options, have the same route, and follow it directly in memory. The lanes learn of them only at `close`.
 *
 * Invariants:
 * - An event is appended only if every lane has room for it, so `close` never drops one.
 * - A lane calls `close` before it changes or sends from its window. That keeps the order of events, and the room.
 * - All lanes share the object of the run. It has the same route as each appended event, so no other lane holds it.
 */
export class RunBuilder {
  #open: OpenRun | undefined;

  /** Returns false if the event must be queued on its own. `peers` are those of its route. */
  append(peers: readonly LaneOwner[], event: OutEvent): boolean {
    const run = (this.#open ??= findOpenRun(peers, event));
    if (run === undefined) return false;
    if (run.added >= run.room || !canFollow(run.first, run.end, event)) {
      this.close();
      return false;
    }
    run.added += 1;
    run.end = event.end;
    run.definitions = Math.max(run.definitions, event.definitions);
    return true;
  }

  /** Hands the appended events to their lanes. */
  close(): void {
    const run = this.#open;
    if (run === undefined) return;
    this.#open = undefined;
    const { first, peers, added, end, definitions } = run;
    for (const { shared } of peers) shared.extendNewest(added, end - first.end);
    first.count += added;
    first.end = end;
    first.definitions = definitions;
  }
}

/** A peer with the methods of its `OutLane` that concern runs. */
interface LaneOwner {
  readonly shared: {
    findNewestUnsent(): OutEvent | undefined;
    countRoomInNewest(): number;
    extendNewest(count: number, bytes: number): void;
  };
}

interface OpenRun {
  /** The item in the windows of the lanes. */
  readonly first: OutEvent;
  readonly peers: readonly LaneOwner[];
  /** Number of events that may be appended, and that have been. */
  readonly room: number;
  added: number;
  end: number;
  definitions: number;
}

/** Checks whether all lanes have the same newest item, and whether `event` can follow it. */
function findOpenRun(peers: readonly LaneOwner[], event: OutEvent): OpenRun | undefined {
  const first = peers[0]?.shared.findNewestUnsent();
  if (first === undefined || !canFollow(first, first.end, event)) return undefined;
  let room = runEventsMax - first.count;
  for (const { shared } of peers) {
    if (shared.findNewestUnsent() !== first) return undefined;
    room = Math.min(room, shared.countRoomInNewest());
  }
  return { first, peers, room, added: 0, end: first.end, definitions: first.definitions };
}

function canFollow(first: OutEvent, end: number, event: OutEvent): boolean {
  // A topic gets its id only after a few events, and a lane announces only the id of a run's first event.
  if (event.route === undefined || event.route !== first.route || event.topicId !== first.topicId) return false;
  return event.bytes === first.bytes && event.start === end && event.end - first.start <= runBytesMax;
}

/** A run is never split, so it must be well below the limits of a frame, which are 256 events and 16,000 bytes. */
const runEventsMax = 128;
const runBytesMax = 8000;
