const key = 'scalebus-theme';
const { style } = document.documentElement;

/** Shows the theme that was chosen in an earlier visit. */
export function restoreTheme(): void {
  style.colorScheme = findStorage()?.getItem(key) ?? '';
}

/** Changes between the theme of the system and the other one. */
export function switchTheme(): void {
  const other = matchMedia('(prefers-color-scheme: dark)').matches ? 'light' : 'dark';
  style.colorScheme = style.colorScheme === other ? '' : other;
  findStorage()?.setItem(key, style.colorScheme);
}

function findStorage(): Storage | undefined {
  try {
    return localStorage;
  } catch {
    // The browser blocks the data of sites. The choice then lasts for this visit.
    return undefined;
  }
}
