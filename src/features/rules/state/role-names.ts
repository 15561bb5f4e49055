/**
 * Name prefixes of the placement roles of rules, grouped by what they store. A *role* is one named set of keys in
 * placement, the cluster's replicated store for small state, such as `rule/overheat`. When a tenant is removed, only
 * its roles with these prefixes are found.
 */
export const rolePrefixes = {
  'states of rules': [
    'rule',
    'rule-strict',
    'rule-at',
    'rule-at-strict',
    'rule-total',
    'rule-total-strict',
    'rule-steps',
  ],
  'queues of messages': ['messages/rule', 'messages/receiver'],
} as const;

/**
 * A prefix, followed by the cluster-wide name of a rule or receiver. Every role MUST be named with this type, so that a
 * new prefix does not compile until it is listed.
 */
export type RoleName = `${(typeof rolePrefixes)[keyof typeof rolePrefixes][number]}/${string}`;
