//! Checks that the commands and files in the manual of the previous release still work.
