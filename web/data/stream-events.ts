import type { Rows } from '../../src/console/routes/route-parts.js';
import type { StreamEvent, StreamGap } from '../../src/state/streams/api.js';
import { type Query, withQuery } from './api.js';

/** Records of a stream, with the gaps between them. */
export type StreamRows = Rows<{ readonly event?: StreamEvent; readonly gap?: StreamGap }>;

/** An address of one stream. */
export function streamPath(stream: string, action: string, query?: Query): string {
  return withQuery(`streams/${encodeURIComponent(stream)}/${action}`, query);
}
