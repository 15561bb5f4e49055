/** Tunes the search for plain questions. VitePress sends each function to the browser as text, so none may use a name outside itself. */

/** Splits a text into words. `createNode` also gives `create` and `Node`, and `back up` is the same as `backup`. */
function tokenize(text: string): string[] {
  const joined = text
    .replaceAll(/\b(back(?= up)|shut(?= down)|roll(?= back)|time(?= out)|fail(?= over)) (?=\w+)/gi, '$1')
    .replaceAll(/\bdlqs?\b/gi, 'dead letter')
    .replaceAll(/\bpub[/-]?sub\b/gi, 'publish subscribe')
    .replaceAll(/\b(?:mtls|mutual tls)\b/gi, 'TLS client certificate')
    .replaceAll(/\b(?:shadow|twin)s?\b/gi, 'desired state')
    .replaceAll(/\b(?:actor|grain)s?\b/gi, 'keyed object')
    .replaceAll(/\b(?:leaf nodes?|store and forward)\b/gi, 'edge')
    .replaceAll(/\b(?:split.brain|netsplit)\b/gi, 'network partition')
    .replaceAll(/\b(?:sso|oidc)\b/gi, 'single sign-on')
    .replaceAll(/\b2fa\b/gi, 'two-factor')
    .replaceAll(/\btime series\b/gi, 'history')
    .replaceAll(/\btask queues?\b/gi, 'job')
    .replaceAll(/\bscatter.gather\b/gi, 'requestMany')
    .replaceAll(/\bsub-?devices?\b/gi, 'children')
    .replaceAll(/\bx\.?509\b/gi, 'certificate');
  return (joined.match(/[\p{L}\p{N}]+/gu) ?? []).flatMap((word) => {
    const parts = word.split(/(?<=[a-z]{2})(?=[A-Z][a-z])/);
    return parts.length > 1 ? [word, ...parts] : parts;
  });
}

/** Drops the words that every question has, joins some synonyms, and drops the endings by which `retries` and `retried` differ. */
function processTerm(term: string): string | undefined {
  const word = term.toLowerCase();
  const common =
    /^(?:an?|and|are|as|at|be|by|can|do|does|for|from|how|i|if|in|is|it|its|my|of|on|or|that|the|this|to|what|when|where|which|why|with)$/;
  if (common.test(word)) return undefined;
  // The manual's term, with the words that readers use for it. Words with a meaning of their own here, such as `alert` and `tag`, stay apart.
  const synonyms = {
    ban: ['blacklist', 'blocklist', 'denylist'],
    certificate: ['cert'],
    directory: ['folder'],
    drain: ['decommission', 'evacuate', 'evacuation'],
    erase: ['gdpr'],
    esp32: ['esp8266', 'nodemcu'],
    firmware: ['ota', 'fota'],
    forgotten: ['forgot'],
    history: ['tsdb', 'timeseries'],
    job: ['celery'],
    kubernetes: ['k8s'],
    limit: ['max', 'maximum'],
    lock: ['mutex', 'redlock'],
    mail: ['email'],
    modbus: ['plc'],
    mute: ['snooze'],
    openapi: ['swagger', 'postman'],
    permission: ['rights', 'privilege', 'rbac'],
    postgresql: ['postgres'],
    registry: ['kv'],
    serverless: ['lambda'],
    stuck: ['stalled'],
    tenant: ['tenancy', 'multitenancy', 'vhost'],
    tls: ['ssl'],
    will: ['lwt', 'testament'],
    xlsx: ['excel'],
  };
  const singular = word.replace(/s$/, '');
  const found = Object.entries(synonyms).find(([, others]) => others.includes(word) || others.includes(singular));
  return (found?.[0] ?? word)
    .replace(/(?<=..)ie[sd]$/, 'y')
    .replace(/(?<=..[^su])s$/, '')
    .replace(/(?<=...)(?:ing|ed|(?<=ful)ly)$/, '')
    .replace(/(?<=...)e$/, '')
    .replace(/(?<=..)([^s\d])\1$/, '$1');
}

/** A guide comes before the reference, and both before pages that only mention a subject. */
function boostDocument(id: string): number {
  if (/\/docs\/(?:guide\/|guarantees|troubleshooting)/.test(id)) return 1.3;
  if (/\/(?:upgrading|from|api)\/|\/CHANGELOG\./.test(id)) return 0.5;
  return id.includes('/docs/') ? 1 : 0.3;
}

/** The options of MiniSearch, for the index and for a question. */
export const miniSearch = {
  options: { tokenize, processTerm },
  searchOptions: {
    boost: { title: 3, titles: 1, text: 1.5 },
    boostDocument,
    // Only the last word may be unfinished, and only a long one misspelt: `TLS` must not find `TTL`.
    prefix: (_term: string, at: number, terms: string[]): boolean => at === terms.length - 1,
    fuzzy: (term: string): number | false => term.length > 5 && 1,
    weights: { prefix: 0.2, fuzzy: 0.1 },
  },
};
