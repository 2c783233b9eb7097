/** The resolver turns this into 127.0.0.1, but a node takes it for a name that other hosts can reach. Tests thus expose no port. */
export const seeminglyPublicHost = '127.1';
