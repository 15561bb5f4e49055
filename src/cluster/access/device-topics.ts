/**
 * The part after `{product}/{device}/` in the MQTT topics of the JSON protocol. A trailing slash means that a name
 * follows. The protocol and the permission `devices` both read this table, so a new topic is automatically in the scope
 * of its device.
 */
export const deviceTopics = {
  report: 'report',
  event: 'event/',
  command: 'command/',
  reply: 'reply',
  ask: 'ask/',
  answer: 'answer/',
} as const;

/** The possible third levels of the topics in `deviceTopics`. */
export const deviceLevels: ReadonlySet<string> = new Set(
  Object.values(deviceTopics).map((one) => one.replace('/', '')),
);

/** Maps each topic in `deviceTopics` to the device that it belongs to. */
export const jsonTopicOwners: readonly { readonly topic: string; readonly device: string }[] = Object.values(
  deviceTopics,
).map((what) => ({
  topic: `{product}/{device}/${what.replace('/', '/#')}`,
  device: '{product}/{device}',
}));
