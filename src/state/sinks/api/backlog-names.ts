/**
 * A *backlog* is a stream that stores the events of a stuck rule or bridge (a *sink*), so that devices still get their
 * acknowledgements.
 */

const prefix = 'backlog.';

/** Returns the name of the stream that stores a sink's backlog, such as `backlog.rule.hot` for `rule hot`. */
export function sinkIdToBacklog(id: string): string {
  return prefix + id.replace(' ', '.');
}

/** The inverse of `sinkIdToBacklog`. Returns `undefined` if the stream is not a backlog. */
export function backlogToSinkId(stream: string): string | undefined {
  return /^backlog\.(?:rule|bridge)\./.test(stream) ? stream.slice(prefix.length).replace('.', ' ') : undefined;
}
