/** The limits on the changes of a client's update. */

export const clientChangesMax = 100;
/** The maximum number of field names in a path, which is how deeply maps can nest. */
export const pathNamesMax = 8;
export const nameBytesMax = 255;
