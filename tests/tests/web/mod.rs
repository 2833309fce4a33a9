//! The portal, the steward's desk and sign-in, in a real browser.

mod browser;
mod desk;
mod portal;
mod sign_in;
mod walk;
