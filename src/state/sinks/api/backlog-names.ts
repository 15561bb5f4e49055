const prefix = 'backlog.';

/** The stream that keeps the backlog of a sink, such as `backlog.rule.hot` for `rule hot`. */
export function sinkIdToBacklog(id: string): string {
  return prefix + id.replace(' ', '.');
}

/** `undefined` for any other stream. */
export function backlogToSinkId(stream: string): string | undefined {
  return /^backlog\.(?:rule|bridge)\./.test(stream) ? stream.slice(prefix.length).replace('.', ' ') : undefined;
}
