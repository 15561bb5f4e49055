/**
 * The part after `{product}/{device}/` in the MQTT topics of the built-in JSON device protocol. A trailing slash means
 * that a name follows. A device sends requests on `ask` and gets their responses on `answer`. The protocol and the
 * check of the permission `devices` both read this table, so a new topic is automatically restricted to its device.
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
).map((suffix) => ({
  topic: `{product}/{device}/${suffix.replace('/', '/#')}`,
  device: '{product}/{device}',
}));
