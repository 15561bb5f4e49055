/**
 * What follows `{product}/{device}/` in the MQTT topics of the JSON protocol. A name follows a slash at the end. The protocol and the right
 * `devices` both read this table, so a new topic is in the scope of its device.
 */
export const deviceTopics = {
  report: 'report',
  event: 'event/',
  command: 'command/',
  reply: 'reply',
  ask: 'ask/',
  answer: 'answer/',
} as const;

/** The third level of these topics. */
export const deviceLevels: ReadonlySet<string> = new Set(
  Object.values(deviceTopics).map((one) => one.replace('/', '')),
);

/** Which device each of these topics belongs to. */
export const jsonTopicOwners: readonly { readonly topic: string; readonly device: string }[] = Object.values(
  deviceTopics,
).map((what) => ({
  topic: `{product}/{device}/${what.replace('/', '/#')}`,
  device: '{product}/{device}',
}));
