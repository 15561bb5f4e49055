import { findStorage } from '../data/storage.ts';

const key = 'scalebus-theme';
const { style } = document.documentElement;

/** Applies the theme that the user chose in an earlier visit. */
export function restoreTheme(): void {
  style.colorScheme = findStorage()?.getItem(key) ?? '';
}

/** Toggles between the system's theme and the opposite one. */
export function switchTheme(): void {
  const other = matchMedia('(prefers-color-scheme: dark)').matches ? 'light' : 'dark';
  style.colorScheme = style.colorScheme === other ? '' : other;
  findStorage()?.setItem(key, style.colorScheme);
}
