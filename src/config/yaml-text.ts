/**
 * Repairs white space that editors and web pages put into a file and that the YAML parser rejects: lone carriage
 * returns as line ends, and non-breaking spaces in the indentation or after a field name. Every character keeps its
 * position.
 */
export function repairYaml(text: string): string {
  return text
    .replaceAll(/\r(?!\n)/g, '\n')
    .replaceAll(/^[ \u00a0]*(?:- *)?[\w.-]*:?\u00a0+/gm, (begin) => begin.replaceAll('\u00a0', ' '));
}

/**
 * Matches a block of bridges in NanoMQ's HOCON format. A line with a colon does not match, because it could be YAML.
 */
export const nanomqBlock: RegExp = /^[ \t]*bridges(?:\.mqtt\b[^:\n]*|[ \t=]*)\{/m;

/** Finds common causes of invalid YAML. The parser reports only their consequences, often on another line. */
export function findCommonYamlMistake(text: string):
  | {
      readonly place: { readonly line: number; readonly column: number };
      readonly expected: string;
      readonly found: string;
    }
  | undefined {
  const lines = text.split('\n');
  // Check for NanoMQ first, because such a file may also have tabs.
  const blockAt = lines.findIndex((line) => nanomqBlock.test(line));
  if (blockAt >= 0) {
    const found = 'a config file of NanoMQ; convert it with scalebus import FILE';
    return { place: { line: blockAt + 1, column: 1 }, expected: 'YAML', found };
  }
  for (const [index, line] of lines.entries()) {
    const tab = /^ *\t/.exec(line);
    if (tab !== null) {
      const place = { line: index + 1, column: tab[0].length };
      return { place, expected: 'spaces, because YAML allows no tabs in the indentation', found: 'a tab' };
    }
    if (line.startsWith('```')) {
      return {
        place: { line: index + 1, column: 1 },
        expected: 'YAML without the marks of a Markdown page',
        found: '```',
      };
    }
  }
  return undefined;
}
