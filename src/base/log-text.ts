const logTextMax = 4000;

/** Limits a text in a log, which may come from a device. */
export function cutForLog(text: string): string {
  return text.length > logTextMax ? `${text.slice(0, logTextMax)}… (${text.length} characters)` : text;
}

/** Escapes what would begin a new line, command a terminal, or turn text around. JSON stays valid and keeps its meaning. */
export function escapeControls(text: string): string {
  return text.replaceAll(/[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu, (one) =>
    one === '\n' ? '\\n' : `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** Escapes a line for a terminal, but keeps its line ends, tabs and colours. A foreign text inside it needs `escapeControls` for those. */
export function escapeForTerminal(text: string): string {
  return text.replaceAll(/\r?\n|\t|\p{Cc}\[\d{1,2}m|[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu, (found) =>
    /^(?:\r?\n|\t)$/.test(found) || found.startsWith(colourStart) ? found : escapeControls(found),
  );
}

const colourStart = '\u001B[';
