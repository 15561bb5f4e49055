/** The release of this package; a test compares it with package.json. */
export const packageVersion = '0.3.0';
