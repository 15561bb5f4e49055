/** Most filters in the route of a slot. */
export const coveringFiltersMax = 16;

/**
 * Returns a short list of filters that match every topic of `filters` and of `filter`; the same list if it does so already. When the list is full, the
 * new filter is joined with the most similar one: `car/1/door` and `car/2/door` become `car/+/door`. Here a wildcard also matches a leading `$`.
 */
export function cover(filters: readonly string[], filter: string): readonly string[] {
  const joined = filters.map((known) => join(known, filter));
  if (joined.some((wider, index) => wider === filters[index])) return filters;
  const isFull = filters.length >= coveringFiltersMax;
  const added = isFull ? joined.reduce((best, one) => (precision(one) > precision(best) ? one : best)) : filter;
  return [...filters.filter((known) => join(added, known) !== added), added];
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

function precision(filter: string): number {
  return filter.split('/').filter((level) => level !== '+' && level !== '#').length - (filter.endsWith('#') ? 0.5 : 0);
}
