/**
 * Name prefixes of the placement roles of this feature, by what they store. The removal of a tenant finds only roles
 * with these prefixes.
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
