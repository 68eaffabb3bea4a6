//! The memtable, codecs and label index of metrics tables.
