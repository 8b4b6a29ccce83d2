/** The version of all programs and packages. It must match the root package.json. */
export const ownVersion = '0.19.0';
