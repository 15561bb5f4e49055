/** Whether an MQTT filter matches only the response topics (`answer/…`) of the JSON protocol. */
export function isAnswerFilter(filter: string): boolean {
  return /^[^/]+\/[^/]+\/answer\/(?:#|(?:\+|wanted|file|firmware|provision)(?:\/[^/]+)?)$/.test(filter);
}
