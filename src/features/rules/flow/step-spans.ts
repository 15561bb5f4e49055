import type { RuleContext, RuleMessage, RuleNode } from '../api.ts';
import type { Tracing } from '../../../io/metrics/tracing.ts';

/** Wraps each attempt of an action in a tracing span, if tracing is enabled for the message. */
export function withSpans(node: RuleNode, { bus, rule }: RuleContext, step: string): RuleNode {
  const name = `rule ${rule} ${step}`;
  const attributes = { 'scalebus.rule.name': rule, 'scalebus.rule.step': step };
  const trace = (
    tracing: Tracing,
    message: RuleMessage,
    output: (message: RuleMessage) => void,
  ): void | Promise<void> => {
    const span = tracing.start({ name, kind: 'internal', topic: message.topic, headers: message.headers, attributes });
    if (span === undefined) return node.handle(message, output);
    return span.run(() => node.handle({ ...message, headers: span.headers }, output));
  };
  return {
    kind: node.kind,
    handle: (message, output) =>
      bus.tracing?.mayTrace(message.topic, message.headers) === true
        ? trace(bus.tracing, message, output)
        : node.handle(message, output),
  };
}
