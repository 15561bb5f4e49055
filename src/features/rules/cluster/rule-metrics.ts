import { declareCounter, declareGauge } from '../../../io/metrics/declared-metric.ts';

export const ruleMetrics = {
  /**
   * `in`, `matched`, `filtered`, `throttled`, `held`, `unknown`, `late`, `failed`, `fired`, `published`, `unheard`,
   * `commands`, `answered`, `retried`, `suppressed`, `actionsFailed`, `deadLettered`, `abandoned`, `future`, `behind`,
   * `truncated`, `forgotten`, `reset`, `paused`, `lost`.
   */
  events: declareCounter<'rule' | 'event'>('scalebus_rule_events_total', 'Rule activity on this node, by event'),
  keys: declareGauge<'rule'>('scalebus_rule_keys', 'Keys that a rule remembers at this node'),
  alarms: declareGauge<'rule'>('scalebus_rule_alarms', 'Active alarms of a rule that this node owns'),
  pending: declareGauge<'rule'>('scalebus_rule_pending', 'Outputs of a rule whose actions have not ended'),
  /** Only the node that owns the receiver's queue counts them. */
  receiverFailures: declareGauge<'receiver'>(
    'scalebus_receiver_failures',
    'Consecutive failed attempts to send the waiting messages of a receiver',
  ),
  /** See [the parts](limits.md#memory-of-a-tenants-rules). */
  tenantBytes: declareGauge<'tenant' | 'part'>(
    'scalebus_tenant_rule_bytes',
    'Memory of the rules of a tenant at this node, by part',
  ),
  /** The label `event` names the part of the memory. */
  tenantOverflows: declareCounter<'tenant' | 'event'>(
    'scalebus_tenant_rule_overflows_total',
    'What the rules of a tenant have refused or forgotten for lack of memory',
  ),
};
