//! Full disks still delete, and get the space back.
