/**
 * Summarizes many MQTT filters as a few wider ones. Persistent sessions are partitioned into _slots_, and each slot
 * announces a _route_ to all brokers, which says what messages it needs. A slot can have thousands of subscriptions, so
 * its route has only their hashes and this summary. Brokers use the summary if the slot has too many filters to hash.
 * It may attract unneeded messages, but never misses one.
 */

/** Maximum number of filters in the route of a slot. */
export const coveringFiltersMax = 16;

/**
 * Returns a short list of filters that match every topic of `filters` and of `filter`, or `filters` itself if it
 * already does. When the list is full, the new filter is merged with the most similar one: `car/1/door` and
 * `car/2/door` become `car/+/door`. Here a wildcard also matches a leading `$`.
 */
export function cover(filters: readonly string[], filter: string): readonly string[] {
  if (filters.some((existing) => covers(existing, filter))) return filters;
  const joined = filters.map((existing) => join(existing, filter));
  const isFull = filters.length >= coveringFiltersMax;
  const added = isFull
    ? joined.reduce((best, candidate) => (precision(candidate) > precision(best) ? candidate : best))
    : filter;
  return [...filters.filter((existing) => !covers(added, existing)), added];
}

/**
 * Whether `wide` covers `filter`, that is, whether `join` would return `wide`. It runs for each filter of a session, so
 * it allocates nothing.
 */
function covers(wide: string, filter: string): boolean {
  let at = 0;
  for (let index = 0; index < wide.length; index += 1) {
    const char = wide[index];
    if (char === '#') return true;
    if (char === '+' && filter[at] !== '#') {
      const end = filter.indexOf('/', at);
      at = end < 0 ? filter.length : end;
    } else if (char === filter[at]) at += 1;
    // `a/#` also covers `a` itself.
    else return at === filter.length && char === '/' && wide[index + 1] === '#';
  }
  return at === filter.length;
}

/** The narrowest filter that covers both. */
function join(left: string, right: string): string {
  const [one, other] = [left.split('/'), right.split('/')];
  const levels: string[] = [];
  for (let at = 0; at < Math.max(one.length, other.length); at += 1) {
    const [level = '#', otherLevel = '#'] = [one[at], other[at]];
    if (level === '#' || otherLevel === '#') return [...levels, '#'].join('/');
    levels.push(level === otherLevel ? level : '+');
  }
  return levels.join('/');
}

/** Ranks a filter by its number of literal levels. A trailing `#` makes it slightly less precise. */
function precision(filter: string): number {
  return filter.split('/').filter((level) => level !== '+' && level !== '#').length - (filter.endsWith('#') ? 0.5 : 0);
}
