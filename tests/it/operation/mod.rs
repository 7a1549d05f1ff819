//! What an operator sees: refusals to start, health, metrics.

mod node_files;
mod safe_stop;
mod store_check;
mod t01_refusals;
mod t02_http;
mod t03_command;
mod t04_advice;
mod t05_copy_of_a_cluster;
mod t06_quotas;
mod t07_under_systemd;
