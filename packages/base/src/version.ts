/**
 * The version of this repository's programs and packages: that of package.json at its root. No
 * other file repeats it.
 */
export const ownVersion = '0.10.0';
