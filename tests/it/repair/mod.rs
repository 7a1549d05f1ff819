//! A replica or a copy gets back the records that it lacks.
