import type { StreamInfo } from '../../state/streams/api.js';

/** Describes each replicated stream or partition that only its leader has in full. */
export function findUnreplicated(leader: string, streams: readonly StreamInfo[]): readonly string[] {
  return streams
    .flatMap((stream) => stream.partitions ?? stream)
    .filter(({ home, copy, definition: { copies = 1 } }) => home === leader && copies > 1 && copy === undefined)
    .map(describeUnreplicated);
}

/** Nodes of 0.2.0 send the same string, and `askCondition` recognizes their false reports by it. */
export function describeUnreplicated({ name }: StreamInfo): string {
  return `stream ${name} lacks an in-sync replica`;
}
