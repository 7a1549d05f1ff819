//! What a restore point stores about the topics of the source.
