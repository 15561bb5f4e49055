/** Most levels of a topic or filter. It is also the limit of bus topics, one of which is for the prefix `/mqtt`. */
export const topicLevelsMax = 31;

/** Longest topic or filter in characters. A bus topic has at most 1,024, and its prefix takes five. */
export const topicCharactersMax = 1019;

/** A filter, taken apart. */
export interface ParsedFilter {
  /** The filter without `$share/{group}/` or `$queue/`. */
  readonly filter: string;
  /** The name of the group of a shared subscription. */
  readonly group: string | undefined;
}

/** Takes a filter apart; `undefined` if it is not valid (MQTT 5, 4.7 and 4.8.2). `$queue/a` is the shared subscription without a group name. */
export function parseFilter(text: string): ParsedFilter | undefined {
  if (text.startsWith('$queue/')) return checked({ filter: text.slice('$queue/'.length), group: '' });
  if (!text.startsWith('$share/')) return checked({ filter: text, group: undefined });
  const end = text.indexOf('/', '$share/'.length);
  const group = text.slice('$share/'.length, end);
  return end < 0 || group === '' || /[+#]/.test(group) ? undefined : checked({ filter: text.slice(end + 1), group });
}

function checked(parsed: ParsedFilter): ParsedFilter | undefined {
  return isFilter(parsed.filter) ? parsed : undefined;
}

function isFilter(filter: string): boolean {
  if (filter === '' || filter.length > topicCharactersMax) return false;
  const levels = filter.split('/');
  return (
    levels.length <= topicLevelsMax &&
    levels.every((level, index) => level === '+' || (level === '#' ? index === levels.length - 1 : !/[+#]/.test(level)))
  );
}

/** Finds what is wrong with the topic of a message. `violation`: MQTT forbids it (3.3.2.1). `beyond-limits`: it is too long here. */
export function findTopicFault(topic: string): 'violation' | 'beyond-limits' | undefined {
  if (topic === '') return 'violation';
  let levels = 1;
  for (let index = 0; index < topic.length; index += 1) {
    const code = topic.charCodeAt(index);
    if (code === 0x2f) levels += 1;
    else if (code === 0x2b || code === 0x23) return 'violation';
  }
  return levels > topicLevelsMax || topic.length > topicCharactersMax ? 'beyond-limits' : undefined;
}

/** Whether a topic matches a valid filter, by the definition (4.7). Every faster way to match must give the same result. */
export function matchesFilter(filter: string, topic: string): boolean {
  if (topic.startsWith('$') && (filter.startsWith('+') || filter.startsWith('#'))) return false;
  const wanted = filter.split('/');
  const levels = topic.split('/');
  for (let index = 0; index < wanted.length; index += 1) {
    const level = wanted[index];
    if (level === '#') return true;
    if (index >= levels.length || (level !== '+' && level !== levels[index])) return false;
  }
  return wanted.length === levels.length;
}

/** The client id in `$p2p/{clientId}/…` or `{parent}/p2p/{clientId}`; `undefined` for any other topic. */
export function findRecipient(topic: string): string | undefined {
  if (!topic.includes('p2p/')) return undefined;
  const [first, second, ...rest] = topic.split('/');
  if (first === '$p2p') return second;
  return second === 'p2p' && rest.length === 1 ? rest[0] : undefined;
}
