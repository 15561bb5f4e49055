/** Tunes the search for plain questions. VitePress sends each function to the browser as text, so none may use a name outside itself. */

/** Splits a text into words. `createNode` also gives `create` and `Node`, and `back up` is the same as `backup`. */
function tokenize(text: string): string[] {
  const joined = text.replaceAll(
    /\b(back(?= up)|shut(?= down)|roll(?= back)|time(?= out)|fail(?= over)) (?=\w+)/gi,
    '$1',
  );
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
  return word
    .replace(/^postgres$/, 'postgresql')
    .replace(/^email(?=s?$)/, 'mail')
    .replace(/^forgot$/, 'forgotten')
    .replace(/^k8s$/, 'kubernetes')
    .replace(/^max(?:imum)?$/, 'limit')
    .replace(/(?<=..)ie[sd]$/, 'y')
    .replace(/(?<=..[^su])s$/, '')
    .replace(/(?<=...)(?:ing|ed|(?<=ful)ly)$/, '')
    .replace(/(?<=...)e$/, '')
    .replace(/(?<=..)([^s\d])\1$/, '$1');
}

/** A guide comes before the reference, and both before pages that only mention a subject. */
function boostDocument(id: string): number {
  if (/\/docs\/(?:guide\/|guarantees)/.test(id)) return 1.3;
  if (/\/(?:internals|from|api)\/|\/(?:upgrading|formats|architecture|style|CHANGELOG|CONTRIBUTING)\./.test(id)) {
    return 0.5;
  }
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
