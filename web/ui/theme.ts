import { findStorage } from '../data/storage.js';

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
