/** The release of this package; a test compares it with package.json. */
export const packageVersion: string = '0.5.0';
