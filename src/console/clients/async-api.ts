import { packageVersion } from '../../base/version.ts';
import type { Caller } from '../../node/logins/caller.ts';
import type { NodeResponses } from '../../host/operations/call-nodes.ts';
import { addSchema, type NodeSchemas, takeName } from '../../node/guests/node-schemas.ts';

/**
 * Describes the events defined on all nodes as an AsyncAPI 3.0 document, limited to the topics that the caller may use.
 * `answers` are the schemas that the nodes have sent, and `missing` are the nodes that did not respond. Actions are
 * from the cluster's point of view: `send` is a topic to which the caller may subscribe.
 */
export function describeEvents(
  { answers, missing }: NodeResponses<NodeSchemas>,
  caller: Caller,
): Record<string, unknown> {
  const events = new Map(answers.flatMap(({ answer }) => answer.events).map((event) => [event.topic, event]));
  const channels: Record<string, unknown> = {};
  const operations: Record<string, unknown> = {};
  const schemas: Record<string, unknown> = {};
  const usedNames = new Set<string>();
  for (const { topic, description, payload } of [...events.values()].toSorted((left, right) =>
    left.topic < right.topic ? -1 : 1,
  )) {
    // The braces of a parameter such as `{id}` are not valid in a topic, so the permission is checked with `%id%` in
    // its place.
    const allowed = actions.filter(
      ({ right }) => caller.allows('view', 'cluster') || caller.allows(right, topic.replaceAll(/[{}]/g, '%')),
    );
    if (allowed.length === 0) continue;
    const name = takeName(usedNames, topic);
    const parameters = Array.from(topic.matchAll(/\{([^}]+)\}/g), ([, one]) => [one, {}]);
    const messages = { [name]: { name, payload: addSchema(schemas, name, payload) } };
    channels[name] = {
      address: topic,
      description,
      messages,
      ...(parameters.length > 0 && { parameters: Object.fromEntries(parameters) }),
    };
    for (const { action } of allowed) {
      operations[takeName(usedNames, `${action} ${name}`)] = { action, channel: { $ref: `#/channels/${name}` } };
    }
  }
  const missingNote =
    missing.length === 0 ? '' : ` These nodes have not responded: ${missing.map((one) => one.node).join(', ')}.`;
  return {
    asyncapi: '3.0.0',
    info: { title: 'scalebus', version: packageVersion, description: `The events of a cluster.${missingNote}` },
    defaultContentType: 'application/json',
    channels,
    operations,
    components: { schemas },
  };
}

/** The AsyncAPI actions, each with the permission that a client needs for it. */
const actions = [
  { action: 'send', right: 'subscribe' },
  { action: 'receive', right: 'publish' },
] as const;
