/** Whether some MQTT topic matches both filters. */
export function filtersOverlap(one: string, other: string): boolean {
  const [left, right] = [one.split('/'), other.split('/')];
  for (const [index, level] of left.entries()) {
    if (level === '#' || right[index] === '#') return true;
    if (index >= right.length || (level !== right[index] && level !== '+' && right[index] !== '+')) return false;
  }
  return right.length === left.length || right[left.length] === '#';
}

/** Leaves out each filter that another one includes. A broker may send a message once for each filter that matches. */
export function widestFilters(filters: readonly string[]): readonly string[] {
  const all = [...new Set(filters)];
  return all.filter((narrow) => !all.some((wide) => wide !== narrow && includes(wide.split('/'), narrow.split('/'))));
}

function includes(wide: readonly string[], narrow: readonly string[]): boolean {
  for (const [index, level] of wide.entries()) {
    if (level === '#') return true;
    if (index >= narrow.length || narrow[index] === '#' || (level !== '+' && level !== narrow[index])) return false;
  }
  return wide.length === narrow.length;
}
