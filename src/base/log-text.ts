const logTextMax = 4000;

/** Truncates a string for a log line. It may come from a device. */
export function cutForLog(text: string): string {
  return text.length > logTextMax ? `${text.slice(0, logTextMax)}… (${text.length} characters)` : text;
}

/**
 * Escapes characters that would begin a new line, control a terminal, or reverse the text direction. JSON stays valid
 * and keeps its meaning.
 */
export function escapeControls(text: string): string {
  return text.replaceAll(/[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu, (one) =>
    one === '\n' ? '\\n' : `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/**
 * Escapes a line for a terminal, but keeps its line ends, tabs and colours. An untrusted string inside it needs
 * `escapeControls` for those.
 */
export function escapeForTerminal(text: string): string {
  return text.replaceAll(/\r?\n|\t|\p{Cc}\[\d{1,2}m|[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu, (found) =>
    /^(?:\r?\n|\t)$/.test(found) || found.startsWith(colourStart) ? found : escapeControls(found),
  );
}

const colourStart = '\u001B[';
