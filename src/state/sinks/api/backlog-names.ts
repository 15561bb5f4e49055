/**
 * A *backlog* is a stream that stores the events of a stuck or paused rule or bridge (a *sink*), so that devices still
 * get their acknowledgements. It has the id of its sink, such as `rule hot`. A full rule has a second backlog, its
 * *overflow*, for the events of the keys that do not fit. That one has an id such as `overflow hot`.
 */

const prefix = 'backlog.';

/** The message with which a paused rule rejects an event. */
export const pausedMessage = 'it is paused';

/** Precedes the id of an event while it is delivered from an overflow. */
export const overflowMark = 'overflow/';

/** Returns the name of the stream that stores a backlog, such as `backlog.rule.hot` for `rule hot`. */
export function backlogIdToStream(id: string): string {
  return prefix + id.replace(' ', '.');
}

/** The inverse of `backlogIdToStream`. Returns `undefined` if the stream is not a backlog. */
export function streamToBacklogId(stream: string): string | undefined {
  const isBacklog = /^backlog\.(?:rule|bridge|overflow)\./.test(stream);
  return isBacklog ? stream.slice(prefix.length).replace('.', ' ') : undefined;
}

export function ruleIdToOverflow(id: string): string {
  return id.replace(/^rule /, 'overflow ');
}

/** Returns the id of the sink that gets the events of a backlog. */
export function backlogIdToSink(id: string): string {
  return id.replace(/^overflow /, 'rule ');
}

/** Returns the id of the sink that gets the events of a stream, or `undefined` if the stream is not a backlog. */
export function backlogToSinkId(stream: string): string | undefined {
  const id = streamToBacklogId(stream);
  return id && backlogIdToSink(id);
}
