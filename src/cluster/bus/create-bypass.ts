import type { Tracing } from '../../io/metrics/tracing.ts';
import type { BusAudience, ConfirmReport, PublishOptions, Receipt } from './api.ts';
import { traceSend } from './bus-spans.ts';
import type { BusBypass } from './bypass.ts';
import { type ConfirmDeps, publishReported } from './confirm.ts';
import type { Dispatcher } from './dispatcher.ts';
import type { GroupElection } from './group-election.ts';
import { assertSynchronous, type BusHooks } from './hooks.ts';
import { draftOptions } from './method-fields.ts';
import { checkPlainOptions, readEventOptions } from './publish-options.ts';
import type { Publisher } from './publisher.ts';

/** The parts of a bus that its bypass uses. */
export interface BypassDeps extends ConfirmDeps {
  readonly core: { readonly tracing: Tracing | undefined; readonly onPublished: ((topic: string) => void) | undefined };
  readonly audience: BusAudience;
  readonly publisher: Publisher;
  readonly dispatcher: Dispatcher;
  readonly election: GroupElection;
  readonly hooks: BusHooks;
  /** Throws `stopped` if the bus has stopped. */
  readonly checkRunning: () => void;
}

/**
 * Creates the internal bus API for features that deliver events to some subscribers themselves.
 *
 * The bus can lose events, but an acknowledged device report must reach the streams, rules and bridges that select it.
 * Its publisher therefore delivers it to those directly, with retries. They also subscribe to the bus, so the `publish`
 * of this API skips, or *bypasses*, the subscriptions that `choose` selects, and they do not get the report twice.
 *
 * `redeliverToGroup` hands an event that one member of a subscription group has not handled to another member.
 */
export function createBypass(deps: BypassDeps): BusBypass {
  const { core, audience, publisher, dispatcher, election, checkRunning } = deps;
  const { onPublish, onDeliver } = deps.hooks;
  return {
    mayChangeTopics: onPublish !== undefined,
    audience,
    publish: (topic, value, given, choose) => {
      checkRunning();
      const options = checkPlainOptions(given) ? given : readEventOptions(draftOptions, 'publish', given);
      const { level, timeoutMs = deliveryTimeoutMs } = options;
      const send = (sent: PublishOptions): Receipt | Promise<ConfirmReport> => {
        if (level === undefined) return publisher.publishWithBypass(topic, value, sent, choose);
        return publishReported(publisher, deps, { topic, value, options: sent, level, timeoutMs, choose });
      };
      const { tracing } = core;
      const sent = tracing ? traceSend(tracing, { operation: 'publish', topic, options }, send) : send(options);
      core.onPublished?.(topic);
      return sent;
    },
    redeliverToGroup: (event, group, timeoutMs) => {
      checkRunning();
      return publishReported(
        {
          // Reuse the confirmation logic with a substitute publisher. It declines the fast path for local delivery, and
          // sends the event only to the group.
          tryLocalOnly: () => undefined,
          startConfirmed: (_topic, _value, _options, observer) => dispatcher.redeliverToGroup(event, group, observer),
        },
        deps,
        { topic: event.topic, value: event.value, options: {}, level: 'handled', timeoutMs },
      );
    },
    // Returns the member that a group would choose, without publishing.
    findMember: (...choice) => election.findNode(...choice),
    // Returns the event as subscription `id` would see it after the `onDeliver` hook. A caller that bypasses the bus
    // must apply that hook itself.
    viewOf: onDeliver && ((event, id) => assertSynchronous('onDeliver', onDeliver(event, id))),
  };
}

/** Default timeout of a confirmation. A caller that waits for handlers gives its own. */
const deliveryTimeoutMs = 5000;
