/** Whether an MQTT filter matches only the response topics (`answer/…`) of the JSON protocol. */
export function isResponseFilter(filter: string): boolean {
  return /^[^/]+\/[^/]+\/answer\/[^/]+(?:\/[^/]+)?$/.test(filter);
}
