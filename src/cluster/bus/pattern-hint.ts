/**
 * Recognizes wildcards of other systems in a pattern, such as the `:id` of Express and the `>` of NATS. They are valid
 * literal characters here, so a subscription with one is accepted, but most likely never gets an event. Returns advice
 * for the log, or `undefined`.
 */
export function findPatternHint(pattern: string): string | undefined {
  if (/\/:[A-Za-z_]\w*(?:\/|$)/.test(pattern)) {
    return 'a pattern has a segment such as :id, which matches only itself: write {id} to match any segment';
  }
  if (/[./]>$/.test(pattern)) {
    return 'a pattern ends with >, which matches only itself: separate segments by slashes and end with **, as in /order/**';
  }
  return undefined;
}
