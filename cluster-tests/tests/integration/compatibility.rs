//! What earlier releases stored and offered keeps working.

mod old_data;
