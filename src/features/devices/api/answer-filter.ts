/** Whether an MQTT filter is only for the answers to questions of the JSON protocol. */
export function isAnswerFilter(filter: string): boolean {
  return /^[^/]+\/[^/]+\/answer\/(?:#|(?:\+|wanted|file|firmware|provision)(?:\/[^/]+)?)$/.test(filter);
}
