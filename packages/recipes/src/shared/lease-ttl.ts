/** The limit on TTLs that other libraries pass to an adapter, often to mean "forever". */

/**
 * Longest TTL in seconds, about 250 years. It stays below etcd's maximum of 9 billion when a shared
 * lease adds its 5%.
 */
export const ttlMax = 8_000_000_000;
